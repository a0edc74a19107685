import ApusBase
import ApusConfiguration
public import ApusStorage
import RaftActor
import StoreActor

extension DataDirectory {
  /// The store that a start would continue from, without a change to the directory.
  ///
  /// - Parameter scratch: where a store is built if the current data is in a bbolt file. The caller
  ///   removes it.
  /// - Throws: ``StorageError`` if there is no store, or if it is unclear which store is current.
  public func currentStore(scratch: String) throws -> Backend {
    if isEtcds {
      let recovered = try WALReader(directory: layout.wal, asEtcd: true).recover(isCopy: true)
      _ = try EtcdStore(layout).importStore(
        into: scratch, recovered, maxLearners: .max, options: BackendOptions())
      return try Backend.open(directory: scratch)
    }
    guard let backend, verdict != .refused(.twoStores) else {
      throw StorageError(problem ?? "\(layout.path) holds no data")
    }
    if verdict == .own, let base = facts.wal?.base, backend.progress.consistentIndex < base.index {
      // Installing would hard-link the file, which needs write access to its file system.
      _ = try ReceivedStore.copy(layout.receivedSnapshot(base.index), into: scratch)
      return try Backend.open(directory: scratch)
    }
    try backend.requireValues()
    return backend
  }
}
