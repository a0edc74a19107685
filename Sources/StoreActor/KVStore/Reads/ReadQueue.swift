import ApusActors
import ApusBase
import ApusScheduling
import EtcdAPI
import RaftActor
import SwiftProtobuf

/// The remaining work budget of a time slice for reads, in key visits. Work is counted rather than
/// timed, so that simulations are deterministic.
private struct ReadSlice {
  // The fixed cost of a read, apart from its response's size. A range costs more, because it may
  // visit keys that it does not return.
  static let visitsPerKey = 2
  static let visitsPerRange = 16
  static let bytesPerVisit = Limits.sliceBytes / Limits.sliceVisits

  var visitsLeft = Limits.sliceVisits
}

extension StoreRead {
  /// The client in whose queue the read waits. Nil for reads that are never queued, such as cheap
  /// lease requests and the member's own reads.
  fileprivate var line: ClientIdentity? {
    switch kind {
    case .key, .range, .txn, .leases, .leaseTimeToLive(_, keys: true): reader
    default: nil
    }
  }
}

/// Answers reads once their entry has been applied, client by client, and hands long ones to ``LongReads``.
final class ReadQueue: StoreJob {
  private let store: StoreState
  private let readers: ReaderPool
  private let longReads: LongReads
  private let leases: LeaseKeeper
  /// Reads that wait for an entry, in the order of their arrival.
  private var awaitingEntry: [(reads: [StoreRead], atLeast: LogIndex)] = []
  /// The per-client queues, which are served round-robin.
  private var lines = ReadLines()
  /// Reads with large responses, by connection.
  private var awaitingMemory = FairQueue<ObjectIdentifier, (read: StoreRead, bytes: Int)>()
  private var awaitingReader = ReadLines()
  /// The reads whose rows a reader is fetching.
  private var atReader: Set<UInt64> = []
  /// Cancelled reads. They are removed together at the end of the batch, because a disconnecting
  /// client may cancel thousands.
  private var cancelled: Set<UInt64> = []

  init(_ store: StoreState, _ readers: ReaderPool, _ longReads: LongReads, _ leases: LeaseKeeper) {
    self.store = store
    self.readers = readers
    self.longReads = longReads
    self.leases = leases
  }

  func add(_ reads: [StoreRead], atLeast index: LogIndex) {
    if index <= store.machine.applied { serve(reads) } else { awaitingEntry.append((reads, index)) }
  }

  func cancel(_ id: UInt64) { cancelled.insert(id) }

  func finishBatch() {
    if !awaitingEntry.isEmpty {
      for (reads, index) in exchange(&awaitingEntry, with: []) { add(reads, atLeast: index) }
    }
    guard !cancelled.isEmpty else { return }
    for position in awaitingEntry.indices {
      awaitingEntry[position].reads.removeAll { cancelled.contains($0.id) }
    }
    awaitingEntry.removeAll { $0.reads.isEmpty }
    lines.remove(cancelled)
    awaitingMemory.update { cancelled.contains($0.read.id) ? nil : $0 }
    awaitingReader.remove(cancelled)
    atReader.subtract(cancelled)
    for id in cancelled.sorted() { longReads.end(id) }
    cancelled = []
  }

  /// Serves reads for one time slice. The remaining key reads are queued per client, as are later
  /// reads of a client that has a queue.
  private func serve(_ reads: [StoreRead]) {
    var slice = ReadSlice()
    line(up: lines.isEmpty ? serve(reads[...], in: &slice) : reads[...], in: &slice)
  }

  /// Serves the reads that need not wait, and queues the others.
  private func line(up reads: ArraySlice<StoreRead>, in slice: inout ReadSlice) {
    var next = reads.startIndex
    while next < reads.endIndex {
      let reader = reads[next].line
      var run = reads[next...].prefix { $0.line == reader }
      next = run.endIndex
      guard let reader else {
        var unlimited = ReadSlice(visitsLeft: .max)
        _ = serve(run, in: &unlimited)
        continue
      }
      if !lines.contains(reader) { run = serve(run, in: &slice) }
      if !run.isEmpty { lines.append(run, of: reader) }
    }
  }

  var hasWork: Bool {
    !lines.isEmpty || !awaitingReader.isEmpty && !readers.areBusy
      || awaitingMemory.hasFirst(where: hasMemory)
  }

  private var sliceBytes: Int { min(store.settings.memory.pacedSliceBytes, Limits.sliceBytes) }

  private func hasMemory(for next: (read: StoreRead, bytes: Int)) -> Bool {
    store.settings.memory.admitsResponse(next.bytes, held: next.read.account?.used ?? 0)
  }

  /// Runs one time slice each for the reads that waited for a reader or for memory, and one for the
  /// per-client queues.
  func step() {
    var slice = ReadSlice()
    while slice.visitsLeft > 0, !readers.areBusy, let (read, _) = awaitingReader.popFirst() {
      _ = serve(read, in: &slice)
    }
    slice = ReadSlice()
    while slice.visitsLeft > 0, let (next, _) = awaitingMemory.popFirst(where: hasMemory) {
      _ = serve([next.read], in: &slice)
    }
    slice = ReadSlice()
    while slice.visitsLeft > 0, let (reads, reader) = lines.popFirst() {
      let rest = serve(reads, in: &slice)
      if !rest.isEmpty { lines.prepend(rest, of: reader) }
    }
  }

  /// - Returns: the reads that did not fit in the slice.
  private func serve(
    _ reads: ArraySlice<StoreRead>, in slice: inout ReadSlice
  ) -> ArraySlice<StoreRead> {
    guard slice.visitsLeft > 0 else { return reads }
    var before = Instant.now
    var next = reads.startIndex
    while next < reads.endIndex, slice.visitsLeft > 0 {
      if (next - reads.startIndex) % Prefetch.groupSize == 0 {
        Prefetch.reads(reads[next...].prefix(Prefetch.groupSize), &store.machine)
      }
      let read = reads[next]
      next += 1
      if waitsForReader(read) { continue }
      let succeeded = answer(read, in: &slice)
      // Read the clock once per read: the end of one is the beginning of the next.
      let after = Instant.now
      switch read.kind {
      case .key, .range: store.host.rangeTook(succeeded, after - before)
      default: break
      }
      before = after
    }
    store.host.measured(.applied(store.machine.takeCounts()))
    return reads[next...]
  }

  /// - Returns: false if the key-value store has refused it.
  private func answer(_ read: StoreRead, in slice: inout ReadSlice) -> Bool {
    slice.visitsLeft -= read.isBrief ? ReadSlice.visitsPerKey : ReadSlice.visitsPerRange
    let (bytesBefore, countBefore) = (store.replies.byteCount, store.replies.count)
    do {
      if let message = try serve(read) {
        if message.count <= Limits.smallResponseBytes || charge(read, bytes: message.count) {
          store.replies.append(message, to: read.id)
        }
        slice.visitsLeft -= message.count / ReadSlice.bytesPerVisit
      } else if store.replies.count > countBefore {
        slice.visitsLeft -= (store.replies.byteCount - bytesBefore) / ReadSlice.bytesPerVisit
      } else if !atReader.contains(read.id) {
        slice.visitsLeft -= Limits.sliceVisits
      }
    } catch {
      store.fail(read.id, EtcdError(catching: error))
      return !(error is KVError)
    }
    return true
  }

  @inline(__always)
  private func waitsForReader(_ read: StoreRead) -> Bool {
    switch read.kind {
    case .key, .range:
      guard readers.isCold || !read.isBrief, readers.areBusy, let client = read.reader else {
        return false
      }
      awaitingReader.append([read], of: client)
      return true
    default: return false
    }
  }

  /// Has a client's read begin again later if memory is short. Only reading shows that a response
  /// is large, so that attempt is wasted, but it took at most one slice.
  private func postpone(_ read: StoreRead, bytes: Int) -> Bool {
    guard let account = read.account, !hasMemory(for: (read, bytes)) else { return false }
    awaitingMemory.append((read, bytes), of: ObjectIdentifier(account))
    return true
  }

  /// Accounts for a large response, or postpones its read and returns false.
  private func charge(_ read: StoreRead, bytes: Int) -> Bool {
    guard !postpone(read, bytes: bytes) else { return false }
    store.replies.permits.append(SharedPermit(of: read.account, bytes: bytes))
    return true
  }

  /// - Returns: the answer, or nil if it comes later or is among the replies already.
  private func serve(_ read: StoreRead) throws -> Bytes? {
    if store.machine.auth.isEnabled, let caller = read.caller {
      try store.authorize(read.kind, caller)
    }
    switch read.kind {
    case .key(let key):
      store.machine.counts.ranges += 1
      guard readers.isCold else {
        return try Self.read(key, id: read.id, &store.machine, &store.replies)
      }
      let request = RangeOperation(key: key.withBytes { Bytes($0) }[...])
      return try range(request, read, takesPieces: false)
    case .range(let request, let takesPieces):
      store.machine.counts.ranges += 1
      return try range(request, read, takesPieces: takesPieces)
    case .rangeStream(let request):
      store.machine.counts.ranges += 1
      begin(StreamedRange(id: read.id, cursor: try store.machine.kv.openRange(request)), for: read)
      return nil
    case .txn(let request):
      store.machine.counts.ranges += UInt64(request.success.count)
      var cursor = try store.machine.kv.openReadOnlyTxn(request)
      // Only a long read uses a reader, and unlike a small response it would wait for memory.
      if readers.isCold, !store.isShortOfMemory { cursor.withRange { $0.inlineRowsMax = 0 } }
      if try store.machine.kv.advance(&cursor, visits: Limits.sliceVisits, bytes: sliceBytes) {
        return store.machine.responseEncoder.encode(cursor.result)
      }
      begin(LongTxn(id: read.id, request: request, cursor: cursor), for: read)
      return nil
    case .hashKV(let revision, let isComputed):
      // Revision 0 means the current one, so it must not match the hash of a compaction at revision
      // 0.
      return try longReads.hash(read.id, at: revision, isComputed: isComputed || revision <= 0)
    case .leases: return try leases.list()
    case .leaseTimeToLive(let id, let keys): return try leases.timeToLive(id, withKeys: keys)
    case .leaseKeepAlive(let lease): return try leases.keepAlive(lease, id: read.id)
    case .usage(let request):
      begin(try UsageRead(request, for: read, in: store), for: read)
      return nil
    case .valueSizes(let keys):
      return ValueSizes.encode(keys.map { store.machine.kv.valueBytes(of: $0) })
    case .valueSizesIfPermitted(let write):
      return ValueSizes.encode(write.sizedKeys.map { store.machine.kv.valueBytes(of: $0) })
    case .leaseAccess, .nothing: return []
    }
  }

  private func begin(_ long: LongRead, for read: StoreRead, authorizedAt: UInt64? = nil) {
    guard !postpone(read, bytes: long.byteCount) else { return }
    long.account = read.account
    if store.machine.auth.isEnabled, let caller = read.caller {
      long.authorization = (read.kind, caller, authorizedAt ?? store.machine.auth.revision)
    }
    if let reader = read.reader { long.reader = reader }
    longReads.add(long)
  }

  private func range(
    _ request: RangeOperation, _ read: StoreRead, takesPieces: Bool
  ) throws -> Bytes? {
    if request.rangeEnd.isEmpty, !readers.isCold { return try Self.read(request, &store.machine) }
    var cursor = try store.machine.kv.openRange(request)
    cursor.inlineRowsMax = readers.inlineRowsMax
    if try store.machine.kv.advance(&cursor, visits: Limits.sliceVisits, bytes: sliceBytes) {
      answer(read, cursor.result, takesPieces: takesPieces)
      return nil
    }
    let authRevision = store.machine.auth.revision
    let continueAsLong = { [unowned self] (cursor: RangeCursor) in
      let long = LongRange(id: read.id, request: request, takesPieces: takesPieces, cursor: cursor)
      begin(long, for: read, authorizedAt: authRevision)
    }
    guard cursor.awaitsReader, cursor.rest == nil, cursor.foundBytes <= Limits.sliceBytes,
      !readers.areBusy
    else {
      continueAsLong(cursor)
      return nil
    }
    atReader.insert(read.id)
    readers.fetch(for: cursor, bytesMax: Limits.sliceBytes) { [unowned self, cursor] rows in
      guard atReader.remove(read.id) != nil else { return }
      guard let rows else { return store.fail(read.id, EtcdError(KVError.damagedValue)) }
      var cursor = cursor
      cursor.add(fetched: rows)
      guard cursor.isDone else { return continueAsLong(cursor) }
      answer(read, cursor.result, takesPieces: takesPieces)
    }
    return nil
  }

  /// Passes rows on, without a copy if they are many.
  private func answer(_ read: StoreRead, _ result: RangeResult, takesPieces: Bool) {
    let encoder = store.machine.responseEncoder
    let isLarge = result.rows.byteCount > Limits.smallResponseBytes
    if isLarge, !charge(read, bytes: result.rows.byteCount) { return }
    guard isLarge, takesPieces else { return store.answer(read.id, encoder.encode(result)) }
    let (beginning, ending) = encoder.frame(of: result)
    var reply = StoreReply(id: read.id, outcome: .message(beginning))
    reply.rest = (result.rows.closed + [result.rows.open, ending])[...]
    store.replies.append(reply)
  }

  // These take the state machine as `inout`, because the compiler would otherwise copy it.

  private static func read(
    _ key: ShortKey, id: UInt64, _ machine: inout StateMachine<DiskRecords>,
    _ replies: inout StoreReplies
  ) throws(KVError) -> Bytes? {
    let (encoder, revision) = (machine.responseEncoder, machine.kv.currentRevision)
    guard let state = key.withBytes({ machine.kv.index.state(at: machine.kv.index.find($0)) })
    else { return encoder.encode(RangeResult(revision: revision)) }
    var response: Bytes?
    let isIntact = machine.kv.store.withIntactParts(at: state.revision) { row in
      response = encoder.range(of: row, revision: revision) { replies.pack($0, id) }
    }
    guard isIntact else { throw .damagedValue }
    return response
  }

  private static func read(
    _ request: RangeOperation, _ machine: inout StateMachine<DiskRecords>
  ) throws(KVError) -> Bytes {
    machine.responseEncoder.encode(try machine.kv.range(request))
  }
}

/// Per-client queues of reads. Reads that arrived together are kept as a slice of their batch.
typealias ReadLines = FairQueue<ClientIdentity, ArraySlice<StoreRead>>

extension ReadLines {
  /// Takes time in proportion to all waiting reads.
  mutating func remove(_ ids: Set<UInt64>) {
    update { reads in
      guard reads.contains(where: { ids.contains($0.id) }) else { return reads }
      let kept = reads.filter { !ids.contains($0.id) }
      return kept.isEmpty ? nil : kept[...]
    }
  }
}
