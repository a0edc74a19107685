import ApusBase
public import RaftActor

extension StoreLoader {
  /// Applies `entries` to the state of a stopped member's store in memory. Writes nothing.
  ///
  /// - Parameter entries: committed, and contiguous from the store's last entry on.
  /// - Returns: the changes, for ``SnapshotFile/export(from:to:overrides:)`` with a view of `backend`.
  public static func replay(
    _ entries: [Entry], on backend: Backend, failed: @escaping @Sendable (BackendError) -> Never
  ) throws -> SnapshotOverrides {
    var overrides = SnapshotOverrides()
    guard !entries.isEmpty else { return overrides }
    // The member's flags are unknown here. They only raise short TTLs, which every load does again,
    // and limit the learners, which a restore replaces.
    var machine = try load(
      backend: backend, settings: .init(member: 0, cluster: 0, maxLearners: .max),
      lessor: Lessor(ttlMin: 1, retryPeriod: .seconds(1)), failed: failed)
    let buffers = machine.kv.store.buffers
    var output = ApplyOutput()
    for entry in entries {
      try machine.apply(entry, now: .zero, hasSpace: { _ in true }, output: &output)
      buffers.write(output.writes)
      output.removeAll()
    }
    let sealed = buffers.seal(consistentIndex: machine.applied, term: machine.appliedTerm)
    overrides.add(sealed.buffer.batch)
    overrides.setProgress(consistentIndex: sealed.consistentIndex, term: sealed.term)
    return overrides
  }
}

extension BufferedRecordStore {
  fileprivate func write(_ writes: [TableWrite]) {
    for write in writes {
      if let value = write.value {
        put(write.bucket, write.key, value)
      } else {
        delete(write.bucket, write.key)
      }
    }
  }
}

extension ReceivedStore {
  /// Creates a store in `directory` with the content of the file, which stays untouched.
  public static func copy(
    _ path: String, into directory: String
  ) throws(BackendError) -> SnapshotContents {
    try Backend.importSnapshot(path: path, into: directory, overrides: try overrides(path))
  }
}
