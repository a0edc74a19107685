import ApusBase
public import ApusStorage
public import RaftActor

extension StoreLoader {
  /// Applies `entries` to the state of a stopped member's store in memory. Writes nothing.
  ///
  /// - Parameter entries: committed, and contiguous from the store's last entry on.
  /// - Returns: the changes, for ``SnapshotFile/export(from:to:overrides:)`` with a view of `backend`.
  public static func replay(
    _ entries: [Entry], on backend: Backend, failed: @escaping @Sendable (BackendError) -> Never
  ) throws -> SnapshotOverrides {
    guard !entries.isEmpty else { return SnapshotOverrides() }
    // The member's flags are unknown here. They only raise short TTLs, which every load does again,
    // and limit the learners, which a restore replaces.
    let store = try OfflineStore(backend: backend, failed: failed)
    for entry in entries { try store.apply(entry) }
    return store.takeUncommitted()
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
