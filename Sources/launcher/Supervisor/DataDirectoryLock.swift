import ApusBase
import ApusConfiguration
import Glibc

/// The right to run a cluster in a data folder. Given back when the process ends, however it ends.
struct DataDirectoryLock: ~Copyable {
  static let fileName = "launcher.lock"

  private let lock: FileLock

  /// The lock file names its owner, and the cluster.conf that the owner was started from.
  static func text(pid: Int32, file: String) -> String {
    // Only the directory is resolved, because the file may since have been replaced or deleted.
    "\(pid)\n\(Path.join(Files.realPath(Path.directory(of: file)), Path.name(of: file)))\n"
  }

  /// Takes the lock and leaves this process's id in it.
  ///
  /// - Throws: ``ControlError`` that names the launcher that has it.
  init(_ cluster: ClusterFile) throws(ControlError) {
    let path = cluster.lockPath
    let taken: FileLock?
    do { taken = try FileLock.take(File(path, O_RDWR | O_CREAT)) } catch {
      throw ControlError("\(path) cannot be locked: \(error.reason)")
    }
    guard let taken else {
      let owner = ((try? Files.read(path)) ?? "").split(separator: "\n").first.map {
        " (pid \($0))"
      }
      throw ControlError(
        "a launcher\(owner ?? "") is already running for the cluster in "
          + "\(cluster.dataDirectory); check it with: launcher status --config \(cluster.path)")
    }
    try? taken.file.truncate(to: 0)
    try? taken.file.write(Bytes(Self.text(pid: getpid(), file: cluster.path).utf8))
    lock = taken
  }

  deinit { try? lock.file.truncate(to: 0) }
}
