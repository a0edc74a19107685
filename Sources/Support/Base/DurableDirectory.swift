internal import Glibc

/// Directories that a power cut does not take: whoever comes back without one comes back without memory.
public enum DurableDirectory {
  /// Makes a directory (mode 0700) and all that are missing above it, names included.
  ///
  /// One that is there is no error, be it by a link or a mount: its name is synced all the same, as the
  /// process that gave it may have ended before that.
  public static func make(_ path: String) throws(PathError) {
    let path = trimmed(path)
    if !isDirectory(path), mkdir(path, 0o700) != 0 {
      let code = Glibc.errno
      let above = parent(of: path)
      guard code == ENOENT, above != path, !isDirectory(above) else {
        throw PathError("mkdir", path, errno: code)
      }
      try make(above)
      guard mkdir(path, 0o700) == 0 || Glibc.errno == EEXIST else {
        throw PathError("mkdir", path)
      }
    }
    try syncName(of: path)
  }

  /// Makes the names in a directory durable.
  public static func sync(_ path: String) throws(PathError) {
    let directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard directory >= 0 else { throw PathError("open", path) }
    defer { close(directory) }
    guard fsync(directory) == 0 else {
      throw PathError("fsync", path)
    }
  }

  /// Makes the name of a file or directory durable, unless it stands in a directory of somebody else who
  /// has seen to that: one that we may not read, or that cannot change.
  public static func syncName(of path: String) throws(PathError) {
    do throws(PathError) { try sync(parent(of: trimmed(path))) } catch {
      // fsync(2): EROFS and EINVAL where a file system has nothing to sync.
      if ![EACCES, EPERM, EROFS, EINVAL].contains(error.errno) { throw error }
    }
  }

  private static func isDirectory(_ path: String) -> Bool {
    var status = stat()
    return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
  }

  private static func trimmed(_ path: String) -> String {
    var end = path[...]
    while end.count > 1, end.hasSuffix("/") { end.removeLast() }
    return String(end)
  }

  private static func parent(of path: String) -> String { trimmed(Path.directory(of: path)) }
}
