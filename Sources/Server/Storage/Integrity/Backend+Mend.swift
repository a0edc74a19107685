public import ApusBase
import Synchronization

extension Backend {
  /// The committed records at these revisions that are intact, up to about `bytesMax`. Any thread.
  public func copies(of revisions: [Revision], bytesMax: Int) throws(BackendError) -> [RecordCopy] {
    try withMending { (mending) throws(BackendError) in
      try mending.copies(of: revisions, bytesMax: bytesMax)
    }
  }

  /// Replaces damaged values by those copies that match their checksums, durably. Blocks like a
  /// commit, and may be called from any thread.
  ///
  /// - Returns: the revisions that are no longer damaged.
  public func mend(with copies: [RecordCopy]) throws(BackendError) -> [Revision] {
    let sound = try writer.withLock { (state) throws(BackendError) -> [Revision] in
      guard !state.isUnusable else { throw .unusable(file: environment.path) }
      let (batch, sound) = try withMending { (mending) throws(BackendError) in
        let plan = try mending.plan(copies)
        // The store gets a new copy in any case. If this fails, the next check of the WAL says so.
        for copy in copies { try? mending.restoreInSegment(copy) }
        return plan
      }
      guard !batch.isEmpty else { return sound }
      try write(separated(batch, through: state.consistentIndex, state), progress: nil, &state)
      try publish(state)
      return sound
    }
    damagedValues.noteMended(sound)
    return sound
  }

  /// Reads the values that were unreadable again. Those that are intact no longer count as damaged.
  public func rereadValues() {
    damagedValues.noteMended(
      damagedValues.unreadable.filter { (try? copies(of: [$0], bytesMax: 1))?.isEmpty == false })
  }

  private func withMending<Result>(
    _ body: (RecordMending) throws(BackendError) -> Result
  ) throws(BackendError) -> Result {
    let view = try makeReadView()
    defer { withExtendedLifetime(view) {} }
    return try body(RecordMending(environment: view.environment, txn: view.txn, files: view.files))
  }
}
