import ApusBase
public import ApusStorage

extension StoreLoader {
  /// Removes the records that an interrupted compaction has left, so that a defragmentation
  /// without a running member does not carry them over.
  public static func finishCompaction(
    of backend: Backend, failed: @escaping @Sendable (BackendError) -> Never
  ) throws {
    guard try hasInterruptedCompaction(backend) else { return }
    var kv = try keyValues(backend: backend, failed: failed)
    try kv.finishCompaction(in: backend, at: backend.progress)
  }

  private static func hasInterruptedCompaction(_ backend: Backend) throws -> Bool {
    try withExtendedLifetime(backend.makeReadView()) { view in
      try view.get(.meta, BackendKey.scheduledCompactRevision).map { Bytes($0) }
        != view.get(.meta, BackendKey.finishedCompactRevision).map { Bytes($0) }
    }
  }
}

extension KeyValueMachine where Store == DiskRecords {
  /// Bounds the memory that one commit of removals takes.
  private static var removalsPerCommit: Int { 100_000 }

  /// Runs the scheduled compaction to its end, and commits it with all that is buffered.
  mutating func finishCompaction(in backend: Backend, at progress: Backend.Progress) throws {
    var isDone = false
    while !isDone {
      isDone = compactionStep(keys: Self.removalsPerCommit, drops: Self.removalsPerCommit)
      if isDone {
        let revision = RevisionKey.bytes(Revision(main: finishedCompactRevision))
        store.buffers.put(.meta, BackendKey.finishedCompactRevision, revision)
      }
      try store.buffers.commit(to: backend, at: progress)
    }
  }
}
