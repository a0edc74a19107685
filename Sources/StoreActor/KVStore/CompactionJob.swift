import ApusActors
import ApusBase
import ApusScheduling
import ApusStorage

/// Hashes and then removes the records that a compaction has made superfluous.
final class CompactionJob: StoreJob {
  private let store: StoreState
  private let committer: Committer
  private let readers: ReaderPool
  private let hashes: CompactionHashes
  private let longReads: LongReads
  private let watches: WatchFeed
  private let space: SpaceKeeper
  private let exporter: SnapshotExporter
  private let output: StoreOutput

  private(set) var isUnderWay = false
  private var isPaused = false
  private var isAtReader = false
  /// When the compaction was accepted, and how many records had been removed until then.
  private var began: (at: Instant, removed: UInt64) = (.zero, 0)
  /// The ID of the compaction's last sealed buffer, until it is committed.
  private var awaitedCommit: UInt64?
  /// How many records had been removed when that buffer was sealed.
  private var removedAtCommit: UInt64 = 0
  /// The last compaction whose end has been stored and reported.
  private var reportedRevision: Int64 = 0
  /// The replies to physical compactions.
  private var waiters: [(revision: Int64, reply: StoreReply)] = []
  private var waitingDefragments: [UInt64] = []
  /// The store's revision and written bytes after the last batch of inputs, and the slices that keep
  /// up with that batch.
  private var lastBatch: (revision: Int64, bytes: Int64, slices: Int) = (0, 0, 0)

  init(
    _ store: StoreState, _ committer: Committer, _ readers: ReaderPool, _ hashes: CompactionHashes,
    _ longReads: LongReads, _ watches: WatchFeed, _ space: SpaceKeeper,
    _ exporter: SnapshotExporter, _ output: StoreOutput
  ) {
    self.store = store
    self.committer = committer
    self.readers = readers
    self.watches = watches
    self.hashes = hashes
    self.longReads = longReads
    self.space = space
    self.exporter = exporter
    self.output = output
    resume()
  }

  func begin(_ compaction: AcceptedCompaction) {
    longReads.hurryPinnedReads(before: compaction.revision)
    if !isUnderWay { began = (Instant.now, store.machine.kv.removedRecords) }
    isUnderWay = true
    space.compactionBegan()
    // Records that an earlier compaction is still removing would be missing from the hash. Then
    // there is none, as in etcd.
    guard let previous = compaction.completedBefore else { return }
    hashes.begin(after: previous)
    longReads.compactionHashChanged()
  }

  /// Defers a reply until the compacted records are removed from memory and from the database.
  func replyWhenFinished(_ reply: StoreReply) {
    waiters.append((store.machine.kv.compactRevision, reply))
    isUnderWay = true
    store.host.deferred(reply.id)
  }

  /// Has the file rewritten, after the compaction under way: the copy should not contain records
  /// that are about to be removed.
  func defragment(_ id: UInt64) {
    guard !isUnderWay else { return waitingDefragments.append(id) }
    // Commits that found the disk full come first, because they may remove records.
    committer.retryFailedCommits()
    committer.seal()
    store.gate.send(.defragment(id: id))
  }

  func endPause() { isPaused = false }

  func committed(through id: UInt64) {
    if let awaited = awaitedCommit, awaited <= id { awaitedCommit = nil }
  }

  func storeReplaced() {
    hashes.resume()
    longReads.compactionHashChanged()
    space.storeReplaced()
    resume()
  }

  // MARK: - Slices

  func finishBatch() {
    let (revision, bytes) = (store.machine.kv.currentRevision, space.writtenBytes)
    let slices = max(
      Int(revision - lastBatch.revision) / Limits.revisionsPerCompactionSlice,
      Int(bytes - lastBatch.bytes) / Limits.bytesPerCompactionSlice)
    // The batches during a load count together.
    if !isAtReader { lastBatch = (revision, bytes, slices) }
    guard watches.reprieve != nil else { return }
    if !space.hasRoomToSpare {
      watches.endReprieve()
    } else if !waiters.isEmpty || !waitingDefragments.isEmpty {
      watches.shortenReprieve()
    }
  }

  /// Hashing removes nothing, so it need not wait for watchers.
  private var isDelayed: Bool {
    longReads.delayCompaction || watches.reprieve != nil && hashes.revisionUnderWay == nil
  }

  var hasWork: Bool {
    isUnderWay && (!isPaused || isUrgent) && !isDelayed && !isAtReader
      && (awaitedCommit == nil || !fillsTransaction)
  }

  func step() {
    guard hasWork else { return }
    if readers.isCold, let job = hashes.takeLoad(slices: slicesPerRound) {
      isAtReader = true
      return readers.load(job) { [unowned self] in
        isAtReader = false
        step()
      }
    }
    let start = Instant.now
    let isDone = runSlices()
    store.host.measured(.compactionStep(took: Instant.now - start))
    isPaused = false
    if isDone { return finish() }
    if let pause = store.settings.compactionPause, !isUrgent {
      isPaused = true
      store.host.pauseCompaction(for: pause)
    }
  }

  /// - Returns: whether the compaction is complete.
  private func runSlices() -> Bool {
    // Only one round's transactions may wait for the disk.
    let mayCommit = awaitedCommit == nil
    for _ in 0..<slicesPerRound where !isDelayed {
      if advance() { return true }
      guard fillsTransaction else { continue }
      guard mayCommit else { break }
      committer.seal()
      awaitedCommit = committer.pending.last?.id
      removedAtCommit = store.machine.kv.removedRecords
    }
    return false
  }

  /// A busy store has few rounds with many writes between them, which one slice would not keep up
  /// with. An operator who has asked for pauses gets one after every slice.
  private var slicesPerRound: Int {
    guard store.settings.compactionPause == nil else { return 1 }
    return min(max(1, lastBatch.slices), Limits.compactionSlicesPerRoundMax)
  }

  private var batchSize: Int { max(1, store.settings.compactionBatch) }

  private var fillsTransaction: Bool {
    store.machine.kv.removedRecords - removedAtCommit
      >= UInt64(Limits.compactionBatchesPerCommit * batchSize)
  }

  /// Whether a request is waiting for the compaction, in which case the configured pauses are
  /// skipped.
  private var isUrgent: Bool {
    !waiters.isEmpty || !waitingDefragments.isEmpty || longReads.awaitCompactionHash
  }

  /// - Returns: whether the compaction is complete.
  private func advance() -> Bool {
    guard hashes.revisionUnderWay == nil else {
      hashes.step()
      if hashes.revisionUnderWay == nil { longReads.compactionHashChanged() }
      return false
    }
    exporter.willRemoveRecords()
    output.keepPreviousValues(through: store.machine.kv.compactRevision)
    return store.machine.kv.compactionStep(
      keys: Limits.compactionKeysPerSlice, marks: Limits.compactionMarksPerSlice, drops: batchSize)
  }

  private func finish() {
    isUnderWay = false
    let finished = store.machine.kv.finishedCompactRevision
    if finished > reportedRevision { report(finished) }
    committer.replyWhenCommitted(waiters.filter { $0.revision <= finished }.map(\.reply))
    waiters.removeAll { $0.revision <= finished }
    for id in exchange(&waitingDefragments, with: []) { defragment(id) }
  }

  private func report(_ finished: Int64) {
    reportedRevision = finished
    store.buffers.put(
      .meta, BackendKey.finishedCompactRevision, RevisionKey.bytes(Revision(main: finished)))
    // LMDB reuses the pages that a transaction frees only two transactions later. The one in between
    // is empty, or the file would grow by what it writes.
    committer.seal()
    committer.seal()
    store.host.compactionFinished(
      FinishedCompaction(
        revision: finished, hash: hashes.hash(at: finished)?.hash, took: Instant.now - began.at,
        records: store.machine.kv.removedRecords - began.removed,
        sizeBytes: Int64(store.backend.sizeBytes),
        sizeInUseBytes: Int64(store.backend.sizeInUseBytes)))
    space.compactionFinished()
  }

  /// Resumes the unfinished compaction of a newly loaded store, if there is one.
  private func resume() {
    awaitedCommit = nil
    lastBatch = (store.machine.kv.currentRevision, space.writtenBytes, 0)
    removedAtCommit = store.machine.kv.removedRecords
    began = (Instant.now, removedAtCommit)
    reportedRevision = store.machine.kv.finishedCompactRevision
    isUnderWay =
      reportedRevision < store.machine.kv.compactRevision || !waiters.isEmpty
      || !waitingDefragments.isEmpty
  }
}
