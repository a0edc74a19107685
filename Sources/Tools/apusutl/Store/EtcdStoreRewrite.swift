import ApusBase
import ApusCommandKit
import ApusSnapshotCommands
import ApusStorage
import Glibc
import RaftActor
import StoreActor

/// Replaces etcd's store, in one step, by a copy without free pages. The caller holds its lock.
func rewriteEtcdStore(
  _ file: String, overrides: SnapshotOverrides = SnapshotOverrides(), title: String
) throws(CommandFailure) {
  // etcd removes files with this prefix at its start, should the process be killed.
  let copy = file + ".tmp.rewrite"
  defer { unlink(copy) }
  let bar = ProgressBar("\(title) \(file)", total: SnapshotFile.bytesToRead(of: file))
  defer { bar.clear() }
  try CommandFailure.translating {
    try SnapshotFile.rewrite(file, to: copy, overrides: overrides, progress: bar.advance)
  }
  // The tool often runs as root, and the member does not.
  var status = stat()
  if stat(file, &status) == 0 { _ = chown(copy, status.st_uid, status.st_gid) }
  do throws(SystemCallError) { try PosixFileSystem().move(copy, to: file) } catch {
    throw .system("rename", copy, error.errno)
  }
}
