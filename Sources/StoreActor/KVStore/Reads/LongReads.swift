import ApusBase
import ApusScheduling
public import EtcdAPI

/// Runs the reads that take more than one slice.
final class LongReads: StoreJob {
  private let store: StoreState
  private let readers: ReaderPool
  private let hashes: CompactionHashes
  private var turns: LongReadTurns
  /// The pinned reads that a compaction waits for.
  private var overtaken: Set<UInt64> = []

  init(_ store: StoreState, _ readers: ReaderPool, _ hashes: CompactionHashes) {
    self.store = store
    self.readers = readers
    self.hashes = hashes
    turns = LongReadTurns(memory: store.settings.memory)
  }

  func add(_ read: LongRead) { turns.add(read) }

  /// Resumes a streamed read, because its client has consumed most of the data sent so far.
  func resume(_ id: UInt64) {
    if let read = turns[id] { turns.resume(read) }
  }

  func end(_ id: UInt64) {
    turns.remove(id)
    overtaken.remove(id)
  }

  var hasWork: Bool { turns.hasReady && !readers.areBusy }

  func step() {
    guard hasWork, let read = turns.takeNext() else { return }
    if readers.isCold, let job = read.takeLoad() {
      read.isAtReader = true
      return readers.load(job) { [unowned self] in returned(read, with: EncodedRows()) }
    }
    step(read)
  }

  private func step(_ read: LongRead) {
    do {
      try store.authorizeAgain(read)
      guard read.byteCount - read.exemptBytes <= store.settings.memory.responseBytesMax else {
        throw (read as? LongWrite)?.responseTooLarge ?? EtcdError.responseExceedsMemory
      }
      read.withRange { $0.inlineRowsMax = read.usesReaders ? readers.inlineRowsMax : .max }
      read.pacedBytes = store.settings.memory.pacedSliceBytes
      guard let rest = try read.step(in: store) else { return end(read.id) }
      if rest.isReady, rest.usesReaders { fetchRows(for: rest) }
      turns.add(rest)
    } catch KVError.compacted where read.restart(in: store) {
      read.usesReaders = false
      step(read)
    } catch {
      store.fail(read.id, EtcdError(catching: error))
      end(read.id)
    }
  }

  private func fetchRows(for read: LongRead) {
    read.withRange { range in
      range.inlineRowsMax = readers.inlineRowsMax
      guard range.awaitsReader else { return }
      read.isAtReader = true
      readers.fetch(for: range, bytesMax: read.sliceBytes) { [unowned self] in
        returned(read, with: $0)
      }
    }
  }

  private func returned(_ read: LongRead, with rows: EncodedRows?) {
    guard turns[read.id] === read else { return }
    guard let rows else {
      store.fail(read.id, EtcdError(KVError.damagedValue))
      return end(read.id)
    }
    read.withRange { $0.add(fetched: rows) }
    read.isAtReader = false
    turns.add(read)
  }

  // MARK: - Pinned reads

  /// Keeps the deferred ranges of an applied transaction until it is known whose memory they take.
  func answerLater(_ reply: DeferredReply) {
    let read = LongWrite(reply)
    read.isReady = false
    turns.add(read)
    store.host.deferred(reply.id)
  }

  func claim(_ id: UInt64, for account: Budget?) {
    if !overtaken.contains(id) { turns[id]?.account = account }
    resume(id)
  }

  /// Whether a read still needs records that the current compaction removes.
  var delayCompaction: Bool { !overtaken.isEmpty }

  /// Lifts flow control from the reads whose records a compaction will remove, because the
  /// compaction has to wait for them.
  func hurryPinnedReads(before revision: Int64) {
    for read in turns.reads(PinnedRead.self) where read.revision < revision {
      read.overtake(in: store)
      overtaken.insert(read.id)
      turns.resume(read)
    }
    turns.requeue()
  }

  /// Called before the store is replaced.
  func completePinnedReads() {
    for read in turns.reads(PinnedRead.self) {
      read.overtake(in: store)
      read.withRange { $0.inlineRowsMax = .max }
      do {
        // The transaction is applied, so its client must get an error that leaves the outcome open.
        if !read.isPaced, !turns.mayRun(read.id), store.isShortOfMemory { throw EtcdError.timeout }
        while try read.step(in: store) != nil {}
      } catch {
        store.fail(read.id, EtcdError(catching: error))
      }
      end(read.id)
    }
  }

  // MARK: - Hashes

  /// - Parameter isComputed: hash what the store holds now, even if a compaction has left a hash.
  /// - Returns: the response, or nil if it comes later.
  func hash(_ id: UInt64, at revision: Int64, isComputed: Bool) throws -> Bytes? {
    if !isComputed, let hash = hashes.hash(at: revision) {
      return try LongHash.response(hash, from: store)
    }
    let read = LongHash(
      id: id, cursor: try store.machine.kv.beginHash(revision), known: isComputed ? nil : hashes)
    read.isReady = !read.awaitsCompactionHash
    turns.add(read)
    return nil
  }

  var awaitCompactionHash: Bool {
    hashes.revisionUnderWay != nil && turns.reads(LongHash.self).contains { !$0.isReady }
  }

  /// A compaction's hash has begun or ended.
  func compactionHashChanged() {
    for read in turns.reads(LongHash.self) {
      if read.awaitsCompactionHash { read.isReady = false } else { turns.resume(read) }
    }
  }
}

extension EtcdError {
  public static let responseExceedsMemory = EtcdError(
    .resourceExhausted,
    "apus: the response is too large for this member's memory: paginate the range request with a "
      + "limit, or raise --memory-budget")
}
