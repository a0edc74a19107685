public import ApusActors
public import ApusBase
import ApusScheduling

/// The actor that owns the WAL. It does group commit: all batches that queue up during one sync are
/// made durable with one write and one sync.
///
/// It runs on the LOG thread and blocks it. After an I/O error the member exits, because the disk's
/// content is unknown. Only if the disk is full are records buffered in memory, up to a limit.
public actor LogWriter {
  /// The bytes zeroed in one preallocation step. The next batch has to wait for that step.
  private static let sliceBytes = 256 << 10
  /// The interval between updates of the synced mark under continuous writes.
  private static let markInterval: Duration = .milliseconds(50)
  /// The interval between checks of the free disk space while the WAL is being written.
  private static let diskCheckInterval: Duration = .milliseconds(50)

  /// The preallocated space that is left when the alarm is raised. It suffices for the requests
  /// with which an operator frees disk space.
  private static let reserveBytes = 16 << 20

  private struct Due {
    var sequence: UInt64 = 0
    var mustSync = false
    var released: (through: LogIndex, retainAfter: LogIndex?)?
    var markEncoding: Duration?
  }

  private nonisolated let executor: any ActorExecutor
  public nonisolated var unownedExecutor: UnownedSerialExecutor {
    executor.asUnownedSerialExecutor()
  }

  public nonisolated let inbox = Inbox<LogBatch>(name: "log")
  private let log: WriteAheadLog
  private let host: any LogHost
  /// Decides when intervals are over. A simulation replaces it, so that its runs repeat.
  private let clock: @Sendable () -> Instant
  private let segmentsKept: Int
  /// False with `--unsafe-no-fsync`: a power cut may then lose what was acknowledged.
  private let syncs: Bool
  /// `--unsafe-sync-delay`.
  private let syncDelay: Duration
  /// The actions and notifications that are due once the buffered records are written.
  private var due = Due()
  private var lastRelease: (through: LogIndex, retainAfter: LogIndex?)?
  private var markedAt: Instant = .zero
  private var diskCheckedAt: Instant = .zero
  private var hasAppendedEntries = false
  private var isPreparing = false
  private var isClosed = false
  /// Where the last read for each follower ended.
  private var cursors: [MemberID: WriteAheadLog.Cursor] = [:]

  /// - Parameter segmentsKept: released segments beyond this number are removed; 0 keeps all.
  public init(
    log: sending WriteAheadLog, segmentsKept: Int, syncs: Bool = true, syncDelay: Duration = .zero,
    executor: any ActorExecutor, host: any LogHost,
    clock: @escaping @Sendable () -> Instant = { Instant.now }
  ) {
    self.clock = clock
    self.log = log
    self.syncs = syncs
    self.syncDelay = syncDelay
    self.segmentsKept = segmentsKept
    self.executor = executor
    self.host = host
  }

  public nonisolated func start() {
    inbox.connect(to: self, on: executor) { $0.write(&$1) }
  }

  private func write(_ batches: inout ContiguousArray<LogBatch>) {
    guard !isClosed else { return }
    for batch in batches {
      if let snapshot = batch.snapshot {
        let start = Instant.now
        let isReceived = batch.releaseThrough == nil
        if isReceived { log.append(snapshot: snapshot) } else { log.append(trimPoint: snapshot) }
        due.markEncoding = Instant.now - start
      }
      log.append(hardState: batch.hardState, entries: batch.entries)
      if !batch.entries.isEmpty { hasAppendedEntries = true }
      due.sequence = batch.sequence
      due.mustSync = due.mustSync || batch.mustSync
      if let index = batch.releaseThrough { due.released = (index, batch.retainAfter) }
    }
    complete()
  }

  /// Retries a write that failed because the disk was full.
  public nonisolated func retry() {
    executor.execute { [weak self] in
      self?.assumeIsolated { if !$0.isClosed { $0.complete() } }
    }
  }

  private func complete() {
    do throws(WALError) {
      try flush(sync: due.mustSync && syncs, markEncoding: due.markEncoding)
      let done = due
      due = Due()
      // Raft does not wait for a batch that needs no sync, such as one with only a new commit
      // index.
      if done.mustSync { host.persisted(done.sequence) }
      try markSynced(isIdle: !done.mustSync)
      if let released = done.released {
        lastRelease = released
        log.release(through: released.through)
        if segmentsKept > 0 { _ = try log.purge(keep: segmentsToKeep(after: released.retainAfter)) }
      }
    } catch {
      guard error.isRefusalForSpace, log.pendingBytes < Limits.unwrittenLogBytesMax else {
        return host.failed(error)
      }
      host.lacksRoom(waiting: log.pendingBytes, error)
    }
    freeNearlyFullDisk()
    prepareRoom()
  }

  private func segmentsToKeep(after retained: LogIndex?) -> Int {
    guard let retained else { return segmentsKept }
    let needed = log.segmentCount(neededAfter: retained)
    guard needed > segmentsKept,
      host.mayRetain(bytes: (needed - segmentsKept) * log.options.segmentBytes)
    else { return segmentsKept }
    return needed
  }

  /// Reads entries back for a follower. Answered by ``LogHost/entriesRead(_:for:)``.
  public nonisolated func read(_ request: EntryRequest) { readBlockSoon(for: request, from: nil) }

  /// One block at a time, so that writes need not wait for a search through a whole segment.
  private nonisolated func readBlockSoon(
    for request: EntryRequest, from cursor: WriteAheadLog.Cursor?
  ) {
    executor.execute { [weak self] in
      self?.assumeIsolated { $0.readBlock(for: request, from: cursor) }
    }
  }

  private func readBlock(for request: EntryRequest, from searching: WriteAheadLog.Cursor?) {
    guard !isClosed else { return }
    let first = request.indexes.lowerBound
    let last = cursors.removeValue(forKey: request.member).flatMap { $0.index == first ? $0 : nil }
    do throws(WALError) {
      guard var cursor = searching ?? last ?? log.cursor(before: first),
        let entries = try log.readBlock(for: request, at: &cursor)
      else { return host.entriesRead(.success([]), for: request) }
      guard !entries.isEmpty else { return readBlockSoon(for: request, from: cursor) }
      cursors[request.member] = cursor
      host.entriesRead(.success(entries), for: request)
    } catch {
      host.entriesRead(.failure(error), for: request)
    }
  }

  private func flush(sync: Bool, markEncoding: Duration?) throws(WALError) {
    let bytes = log.pendingBytes
    let start = Instant.now
    let isOnDisk = syncs ? try log.writeToDisk() : false
    if !sync { try log.flush(sync: false, marks: false) }
    let written = Instant.now
    host.measured(.wrote(bytes: bytes, took: written - start))
    guard sync else { return }
    if syncDelay > .zero { blockThread(for: syncDelay) }
    try log.flush(sync: true, marks: false)
    let synced = Instant.now
    // A direct write has already waited for the disk, so its time counts as sync time.
    let took = synced - (isOnDisk ? start : written)
    host.measured(.synced(took: took))
    if let markEncoding {
      host.measured(.marked(encoding: markEncoding, saving: synced - start))
    }
  }

  /// Updates the synced mark, after Raft has been notified of the sync. Under load it does so once
  /// per `markInterval`. It also does so with the hard state that Raft writes when it becomes idle.
  private func markSynced(isIdle: Bool) throws(WALError) {
    let now = clock()
    guard isIdle || now - markedAt >= Self.markInterval else { return }
    markedAt = now
    try log.writeMark()
  }

  /// Preallocates space in small steps, so that no batch has to wait for a whole segment.
  ///
  /// A start leaves a whole segment to prepare. That work begins after the first entry, which would
  /// otherwise wait behind the zeros that its election's vote had set off.
  private func prepareRoom() {
    if hasAppendedEntries, !log.hasRoom { prepareSoon() }
  }

  private func prepareSoon() {
    guard !isPreparing else { return }
    isPreparing = true
    executor.execute { [weak self] in
      self?.assumeIsolated { $0.prepareSlice() }
    }
  }

  private func prepareSlice() {
    isPreparing = false
    guard !isClosed else { return }
    let isIdle = inbox.count == 0
    do throws(WALError) {
      if try !log.prepareRoom(sliceBytes: Self.sliceBytes), isIdle { prepareSoon() }
    } catch {
      // A full disk is not fatal here, because the tail still has space and can try to grow.
      guard error.isRefusalForSpace else { return host.failed(error) }
      if removeReleasedSegments() { return prepareSoon() }
      if log.preparedBytes < Self.reserveBytes { host.lacksRoom(waiting: 0, error) }
    }
  }

  /// The store cannot free the space of compacted values while the WAL has a link to their files.
  private func freeNearlyFullDisk() {
    let now = clock()
    guard now - diskCheckedAt >= Self.diskCheckInterval else { return }
    diskCheckedAt = now
    if log.isDiskNearlyFull { _ = removeReleasedSegments() }
  }

  /// Removes the segments that are only kept because of `--max-wals`. False if there are none.
  private func removeReleasedSegments() -> Bool {
    guard segmentsKept > 0 else { return false }
    do throws(WALError) { return try log.purge(keep: 1) > 0 } catch {
      if !error.isRefusalForSpace { host.failed(error) }
      return false
    }
  }

  /// Flushes and closes the log; for an orderly end of the process.
  ///
  /// - Parameter commit: Raft's commit index, which etcd's database may reach afterwards.
  /// - Parameter synced: called if all batches that were sent before are durable.
  public nonisolated func close(commit: LogIndex = 0, synced: @escaping @Sendable () -> Void = {}) {
    executor.execute { [self] in
      assumeIsolated { writer in
        writer.isClosed = true
        var state = writer.log.hardState
        if writer.log.etcdIndex != nil, state.commit < commit, commit <= writer.log.lastIndex {
          state.commit = commit
          writer.log.append(hardState: state, entries: [])
        }
        do throws(WALError) {
          try writer.log.close()
          synced()
        } catch {
          // Records that did not fit on a full disk never counted towards a quorum.
          if !error.isRefusalForSpace { writer.host.failed(error) }
        }
      }
    }
  }
}

// Keeps the WAL usable by etcd, whose database is older than the store.
extension LogWriter {
  /// From now on, either keeps the segments until ``recordEtcdSnapshot(_:)`` frees them, or stops that.
  public nonisolated func retainForEtcd(
    _ retains: Bool, done: @escaping @Sendable () -> Void = {}
  ) {
    executor.execute { [self] in
      assumeIsolated { $0.retain(after: retains ? $0.log.etcdIndex ?? 0 : nil) }
      done()
    }
  }

  /// Whether the WAL durably holds this entry as a committed one. Syncs if necessary.
  public func syncCommit(through index: LogIndex) -> Bool {
    log.hardState.commit >= index && sync()
  }

  /// Records that etcd's database ends at `position`. Returns false if the disk is full.
  public func recordEtcdSnapshot(_ position: SnapshotMetadata) -> Bool {
    log.append(etcdSnapshot: position)
    guard sync() else { return false }
    retain(after: position.index)
    return true
  }

  private func retain(after index: LogIndex?) {
    guard !isClosed, index != log.etcdIndex else { return }
    log.etcdIndex = index
    due.released = due.released ?? lastRelease
    complete()
  }

  private func sync() -> Bool {
    guard !isClosed else { return false }
    do throws(WALError) { try log.flush(sync: syncs) } catch {
      if error.isRefusalForSpace {
        host.lacksRoom(waiting: log.pendingBytes, error)
      } else {
        host.failed(error)
      }
      return false
    }
    return true
  }
}
