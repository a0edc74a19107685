import ApusBase
public import ApusCommandKit
public import ApusConfiguration
import Glibc
public import RaftActor

extension MemberDirectory {
  /// Creates `snap` as etcd expects it: the store, and the Raft snapshot that the store stands for.
  ///
  /// - Parameter writeStore: writes a durable bbolt file at the given path.
  public func writeEtcdFiles(
    _ snapshot: Snapshot, writeStore: (String) throws -> Void
  ) throws(CommandFailure) {
    guard mkdir(snapshots, 0o700) == 0 else { throw .system("mkdir", snapshots, errno) }
    try CommandFailure.translating { try writeStore(etcdStore) }
    let path = snapshots + "/" + RaftSnapshotFile.name(snapshot.metadata)
    let files = PosixFileSystem()
    do throws(SystemCallError) {
      try files.write(RaftSnapshotFile(snapshot).encoded(), to: path)
      try files.syncDirectory(snapshots)
    } catch {
      throw .system("write", path, error.errno)
    }
  }
}
