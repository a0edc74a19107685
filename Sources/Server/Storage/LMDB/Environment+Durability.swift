import ApusBase
import CApusLMDB
import Glibc
import Synchronization

/// Makes commits durable, and recovers from a failed sync.
extension Environment {
  /// Commits a transaction, and makes it durable unless syncs are off.
  ///
  /// An error leaves the last durable state intact. Pages that this commit frees are reused two
  /// commits later at the earliest, and `proveMetas` runs before that.
  func commit(_ txn: OpaquePointer) throws(BackendError) {
    do throws(BackendError) { try writeSummary(txn) } catch {
      mdb_txn_abort(txn)
      throw error
    }
    let code = apus_guarded_commit(MappedFaults.slot, txn)
    guard code == 0 else { throw commitFailure(code) }
    guard syncsEachCommit else { return }
    hasProvenMetas.store(false, ordering: .relaxed)
    try sync()
    hasProvenMetas.store(true, ordering: .relaxed)
  }

  /// Makes everything durable and returns to syncing each commit (if `syncEachCommit`).
  func sealAfterBulkLoad(syncEachCommit: Bool) throws(BackendError) {
    try keepOlderReleasesOut()
    try sync()
    if syncEachCommit { try check(mdb_env_set_flags(handle, UInt32(MDB_NOSYNC), 0), "set flags") }
  }

  private var syncsEachCommit: Bool {
    var flags: UInt32 = 0
    return mdb_env_get_flags(handle, &flags) == 0 && flags & UInt32(MDB_NOSYNC) == 0
  }

  func sync() throws(BackendError) {
    var code = mdb_env_sync(handle, 1)
    while code == EINTR { code = mdb_env_sync(handle, 1) }
    try check(code, "sync")
  }

  /// Rewrites and syncs the two meta pages, unless they are known to be durable.
  ///
  /// After a failed sync, in this process or an earlier one, they may be in the page cache but not
  /// on the disk, and a later sync would not report that (fsync(2), "ERRORS").
  func proveMetas() throws(BackendError) {
    guard !hasProvenMetas.load(ordering: .relaxed), let file else { return }
    let metas = try onDisk(file.read(2 * pageBytes, at: 0))
    guard metas.count == 2 * pageBytes else {
      throw .cutShort(file: path, byteCount: metas.count, expected: 2 * pageBytes)
    }
    try onDisk(file.write(metas, at: 0))
    try sync()
    hasProvenMetas.store(true, ordering: .relaxed)
  }

  /// Clears the reader slots of killed processes. A stale slot keeps LMDB from reusing any page
  /// that was freed since (lmdb.h, "Caveats").
  func forgetDeadReaders() {
    var count: Int32 = 0
    mdb_reader_check(handle, &count)
  }
}
