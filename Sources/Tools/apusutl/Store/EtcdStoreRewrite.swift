import ApusBase
import ApusCommandKit
import ApusSnapshotCommands
import ApusStorage
import Glibc
import StoreActor

/// Replaces etcd's store, in one step, by a copy without free pages. The caller holds its lock.
func rewriteEtcdStore(
  _ file: String, overrides: SnapshotOverrides = SnapshotOverrides(), title: String
) throws(CommandFailure) {
  // etcd removes files with this prefix at its start, should the process be killed.
  let copy = file + ".tmp.rewrite"
  defer { try? FileSystem.remove(copy) }
  let bar = ProgressBar("\(title) \(file)", total: SnapshotFile.bytesToRead(of: file))
  defer { bar.clear() }
  try CommandFailure.translating {
    try SnapshotFile.rewrite(file, to: copy, overrides: overrides, progress: bar.advance)
    // The tool often runs as root, and the member does not.
    if let old = try FileStatus(file) { _ = chown(copy, old.user, old.group) }
    try DurableDirectory.rename(copy, to: file, replacing: true)
  }
}
