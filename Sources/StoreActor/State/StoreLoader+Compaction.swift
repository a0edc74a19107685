import ApusBase

extension StoreLoader {
  /// Bounds the memory that one commit of removals takes.
  private static let removalsPerCommit = 100_000

  /// Removes the records that an interrupted compaction has left, so that a defragmentation
  /// without a running member does not carry them over.
  public static func finishCompaction(
    of backend: Backend, failed: @escaping @Sendable (BackendError) -> Never
  ) throws {
    guard try hasInterruptedCompaction(backend) else { return }
    var kv = try keyValues(backend: backend, failed: failed)
    let (buffers, progress) = (kv.store.buffers, backend.progress)
    var isDone = false
    while !isDone {
      isDone = kv.compactionStep(keys: removalsPerCommit, drops: removalsPerCommit)
      if isDone {
        let revision = RevisionKey.bytes(Revision(main: kv.finishedCompactRevision))
        buffers.put(.meta, BackendKey.finishedCompactRevision, revision)
      }
      let sealed = buffers.seal(consistentIndex: progress.consistentIndex, term: progress.term)
      try backend.commit(sealed)
      try buffers.didCommit(through: sealed.id)
    }
  }

  private static func hasInterruptedCompaction(_ backend: Backend) throws -> Bool {
    try withExtendedLifetime(backend.makeReadView()) { view in
      try view.get(.meta, BackendKey.scheduledCompactRevision).map { Bytes($0) }
        != view.get(.meta, BackendKey.finishedCompactRevision).map { Bytes($0) }
    }
  }
}
