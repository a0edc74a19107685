import ApusActors
import ApusBase
import RaftActor

// Removing what compaction has made superfluous, in slices between batches.

extension KVStore {
  private static let batchesPerCommit = 3
  /// What a slice that only looks through the keys does at most: about a quarter of a millisecond.
  private static let keysPerSlice = 4_000
  private static let marksPerSlice = 8_000

  /// Sees to what an accepted compaction leaves to do.
  func compactionAccepted(_ compaction: AcceptedCompaction) {
    hub.compacted(to: compaction.revision)
    hurryPinnedReads(before: compaction.revision)
    if !compactionUnderWay {
      compactionBegan = (Instant.now, machine.kv.removedRecords)
    }
    compactionUnderWay = true
    writtenAtCompaction = writtenBytes
    // What another one has begun to remove is missing in a hash: then there is none, as in etcd.
    if let previous = compaction.completedBefore { hashCompaction(after: previous) }
  }

  /// Holds the caller's reply back until nothing superfluous is left, here and in the file: however long
  /// that takes.
  func replyAfterCompaction(_ reply: StoreReply) {
    compactionWaiters.append((machine.kv.compactRevision, reply))
    compactionUnderWay = true
    compactionPauses = false
    host.deferred(reply.id)
  }

  var hasCompactionWork: Bool {
    compactionUnderWay && !compactionPauses && overtakenReads.isEmpty
      && (compactionCommit == nil || !fillsTransaction)
  }

  /// The records removed since the last commit of a compaction are enough for one: their number bounds how
  /// much LMDB copies and keeps in memory, and what comes next reuses the space that they leave.
  private var fillsTransaction: Bool {
    machine.kv.removedRecords - removedAtCommit
      >= UInt64(Self.batchesPerCommit * max(1, settings.compactionBatch))
  }

  /// Somebody waits for the end, so that there are no pauses.
  private var compactionIsUrgent: Bool {
    !compactionWaiters.isEmpty || !waitingDefragments.isEmpty || hasWaitingHashReads
  }

  /// One slice, and then the pause that the operator has asked for, if any.
  func compactSlice() {
    guard hasCompactionWork else { return }
    let start = Instant.now
    let isDone = advanceCompaction()
    host.measured(.compactionStep(took: Instant.now - start))
    if isDone { return compactionFinished() }
    if fillsTransaction, compactionCommit == nil {
      seal()
      compactionCommit = committing.last?.id
      removedAtCommit = machine.kv.removedRecords
    }
    if let pause = settings.compactionPause, !compactionIsUrgent {
      compactionPauses = true
      host.pauseCompaction(for: pause)
    }
  }

  private func advanceCompaction() -> Bool {
    if var cursor = compactionHashes.underWay {
      hash(&cursor)
      return false
    }
    return machine.kv.compactionStep(
      keys: Self.keysPerSlice, marks: Self.marksPerSlice,
      drops: max(1, settings.compactionBatch))
  }

  private func compactionFinished() {
    compactionUnderWay = false
    let finished = machine.kv.finishedCompactRevision
    if finished > reportedCompactRevision {
      reportedCompactRevision = finished
      machine.kv.store.buffers.put(
        .meta, BackendKey.finishedCompactRevision, RevisionKey.bytes(Revision(main: finished)))
      // Pages that a transaction sets free are used from the next but one on. The next is an empty one, or the file
      // would grow by as much as that writes.
      seal()
      seal()
      host.compactionFinished(
        FinishedCompaction(
          revision: finished, hash: compactionHashes.hash(at: finished)?.hash,
          took: Instant.now - compactionBegan.at,
          records: machine.kv.removedRecords - compactionBegan.removed,
          sizeBytes: Int64(backend.sizeBytes), sizeInUseBytes: Int64(backend.sizeInUseBytes)))
      measureCompaction()
    }
    let waiters = compactionWaiters.filter { $0.revision <= finished }
    if !waiters.isEmpty {
      compactionWaiters.removeAll { $0.revision <= finished }
      // Whoever asked for a physical compaction is answered when the file says so too.
      if let id = committing.last?.id {
        uncommittedReplies += waiters.map { (id, $0.reply) }
      } else {
        replies += waiters.map(\.reply)
      }
    }
    let defragments = waitingDefragments
    waitingDefragments = []
    for id in defragments { defragment(id) }
  }

  /// A buffer is in the file: goes on with what waited for it.
  func bufferCommitted(_ id: UInt64) {
    if let awaited = compactionCommit, awaited <= id { compactionCommit = nil }
    if let awaited = quota.measuredBuffer, awaited <= id { compactionMeasured() }
    guard !uncommittedReplies.isEmpty else { return }
    replies += uncommittedReplies.filter { $0.buffer <= id }.map(\.reply)
    uncommittedReplies.removeAll { $0.buffer <= id }
  }

  /// Has the file rewritten without what is free in it. What a compaction under way is about to remove
  /// shall not be carried over: its end is waited for, and hastened.
  func defragment(_ id: UInt64) {
    guard !compactionUnderWay else {
      waitingDefragments.append(id)
      compactionPauses = false
      return
    }
    // Commits that found the disk full come first: they may remove records.
    if retryCommitsAtTick != nil {
      retryCommitsAtTick = ticks
      retryCommits()
    }
    seal()
    backendInbox.send(.defragment(id: id))
  }

  /// Everything about compaction starts over with another store.
  func resetCompaction() {
    compactionHashes = CompactionHashes(resuming: machine.kv, backend)
    releaseHashReads()
    compactionCommit = nil
    quota.measuredBuffer = nil
    quota.history = HistorySize()
    compactionBegan = (Instant.now, machine.kv.removedRecords)
    removedAtCommit = machine.kv.removedRecords
    reportedCompactRevision = machine.kv.finishedCompactRevision
    compactionUnderWay =
      machine.kv.finishedCompactRevision < machine.kv.compactRevision
      || !compactionWaiters.isEmpty || !waitingDefragments.isEmpty
  }
}
