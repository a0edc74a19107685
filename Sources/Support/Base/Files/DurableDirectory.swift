internal import Glibc

/// Makes directories and names that survive a power cut. A member that lost its data directory in one
/// would forget its votes.
public enum DurableDirectory {
  /// Makes a directory (mode 0700) and all that are missing above it, names included.
  ///
  /// One that is there is no error, be it by a link or a mount: its name is synced all the same, as the
  /// process that gave it may have ended before that.
  public static func make(_ path: String) throws(SystemCallError) {
    let path = Path.withoutTrailingSlashes(path)
    if try !FileSystem.isDirectory(path) {
      let above = parent(of: path)
      if above != path, try !FileSystem.exists(above) { try make(above) }
      if mkdir(path, 0o700) != 0, case let error = SystemCallError("mkdir", path) {
        // Another process may have been faster.
        guard error.errno == EEXIST, try FileSystem.isDirectory(path) else { throw error }
      }
    }
    try syncName(of: path)
  }

  /// Makes the names in a directory durable.
  public static func sync(_ path: String) throws(SystemCallError) {
    try File(path, O_RDONLY | O_DIRECTORY).sync()
  }

  /// Makes the name of a file or directory durable, unless its parent directory is unreadable or
  /// read-only.
  public static func syncName(of path: String) throws(SystemCallError) {
    do throws(SystemCallError) { try sync(parent(of: Path.withoutTrailingSlashes(path))) } catch {
      // fsync(2): EROFS and EINVAL where a file system has nothing to sync.
      if ![EACCES, EPERM, EROFS, EINVAL].contains(error.errno) { throw error }
    }
  }

  /// Gives a complete, synced file or directory its final name, and makes that name durable.
  public static func rename(
    _ source: String, to target: String, replacing: Bool = false
  ) throws(SystemCallError) {
    try FileSystem.rename(source, to: target, replacing: replacing)
    try syncName(of: target)
  }

  private static func parent(of path: String) -> String {
    Path.withoutTrailingSlashes(Path.directory(of: path))
  }
}
