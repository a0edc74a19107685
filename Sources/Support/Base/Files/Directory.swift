internal import Glibc

/// What lies in a directory.
public enum Directory {
  /// The free space of the file system that holds `path`.
  ///
  /// - Parameter includingReserved: also counts the blocks that only root may use.
  public static func freeBytes(at path: String, includingReserved: Bool = false) -> Int64? {
    var disk = statvfs()
    // Some FUSE file systems report zero for every figure.
    guard statvfs(path, &disk) == 0, disk.f_blocks > 0 else { return nil }
    let blocks = includingReserved ? disk.f_bfree : disk.f_bavail
    return Int64(clamping: UInt64(blocks) * UInt64(disk.f_frsize))
  }

  /// The part of the free space that this process may use.
  public static func usableBytes(at path: String) -> Int? {
    freeBytes(at: path, includingReserved: geteuid() == 0).map { Int($0) }
  }

  /// The names in it, sorted.
  public static func names(_ path: String) throws(SystemCallError) -> [String] {
    guard let stream = opendir(path) else { throw SystemCallError("open", path) }
    defer { closedir(stream) }
    var names: [String] = []
    while true {
      // Only errno tells a failed read from the end of the directory (readdir(3)).
      errno = 0
      guard let entry = readdir(stream) else { break }
      let name = withUnsafeBytes(of: &entry.pointee.d_name) { bytes in
        String(decoding: bytes.prefix { $0 != 0 }, as: UTF8.self)
      }
      if name != ".", name != ".." { names.append(name) }
    }
    guard errno == 0 else { throw SystemCallError("list", path) }
    return names.sorted()
  }

  /// A directory that does not exist has no names.
  public static func namesIfPresent(_ path: String) throws(SystemCallError) -> [String] {
    do throws(SystemCallError) { return try names(path) } catch {
      if error.isAbsence { return [] } else { throw error }
    }
  }

  /// Creates a private directory whose path is `prefix` and six random characters.
  public static func makeTemporary(_ prefix: String) throws(SystemCallError) -> String {
    var name = Bytes("\(prefix)XXXXXX\0".utf8)
    guard mkdtemp(&name) != nil else {
      throw SystemCallError("create a directory in", Path.directory(of: prefix))
    }
    return String(decoding: name.dropLast(), as: UTF8.self)
  }

  /// Returns whether it has removed the directory.
  @discardableResult
  public static func removeIfEmpty(_ path: String) -> Bool { rmdir(path) == 0 }

  /// Removes a file, a link, or a directory with everything in it. Absence is success.
  public static func removeAll(_ path: String) throws(SystemCallError) {
    if unlink(path) == 0 || errno == ENOENT { return }
    // Linux says EISDIR, POSIX EPERM.
    guard errno == EISDIR || errno == EPERM else { throw SystemCallError("remove", path) }
    if rmdir(path) == 0 { return }
    guard errno == ENOTEMPTY || errno == EEXIST else { throw SystemCallError("remove", path) }
    for name in try names(path) { try removeAll(Path.join(path, name)) }
    guard rmdir(path) == 0 else { throw SystemCallError("remove", path) }
  }
}
