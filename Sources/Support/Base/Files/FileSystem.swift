internal import CApusIntrinsics
internal import Glibc

/// Operations on the names of files. Only "no such file" means absent, and other errors are thrown.
///
/// A caller may drop such an error only if it creates, replaces and deletes nothing as a result.
public enum FileSystem {
  public static func exists(_ path: String) throws(SystemCallError) -> Bool {
    try FileStatus(path) != nil
  }

  /// Unlike ``exists(_:)``, this counts a symbolic link that leads nowhere.
  public static func isNameTaken(_ path: String) throws(SystemCallError) -> Bool {
    try FileStatus(path, followingLinks: false) != nil
  }

  public static func isDirectory(_ path: String) throws(SystemCallError) -> Bool {
    try FileStatus(path)?.kind == .directory
  }

  /// The size of a file for reports of progress, or 0 if it is unknown.
  public static func estimatedBytes(_ path: String) -> Int {
    (try? FileStatus(path))?.byteCount ?? 0
  }

  /// False only if the link count is known to be 1.
  public static func mayHaveOtherName(_ path: String) -> Bool {
    (try? FileStatus(path))?.linkCount ?? .max > 1
  }

  /// Nil if there is no symbolic link at `path`.
  public static func linkTarget(_ path: String) throws(SystemCallError) -> String? {
    var text = Bytes(repeating: 0, count: Int(PATH_MAX))
    let count = readlink(path, &text, text.count)
    if count >= 0 { return String(decoding: text[..<count], as: UTF8.self) }
    let error = SystemCallError("readlink", path)
    if error.isAbsence || error.errno == EINVAL { return nil } else { throw error }
  }

  /// The absolute form, without symbolic links, of a path whose last components may not exist yet.
  public static func resolved(_ path: String) throws(SystemCallError) -> String {
    if let real = realpath(path, nil) {
      defer { free(real) }
      return String(cString: real)
    }
    let (error, parent) = (SystemCallError("resolve", path), Path.directory(of: path))
    guard error.isAbsence, parent != path else { throw error }
    switch Path.name(of: path) {
    case "", ".": return try resolved(parent)
    case "..": return Path.directory(of: try resolved(parent))
    case let name: return Path.join(try resolved(parent), name)
    }
  }

  /// Unless `replacing` is set, this fails with `EEXIST` if the new name is taken.
  ///
  /// NFS and many FUSE file systems lack `RENAME_NOREPLACE` (rename(2), EINVAL), and some lack hard
  /// links too. There it looks first, so only the caller's lock keeps other processes out.
  public static func rename(
    _ source: String, to target: String, replacing: Bool = false
  ) throws(SystemCallError) {
    let both = "\(source) to \(target)"
    if !replacing {
      let code = apus_rename_without_replacing(AT_FDCWD, source, target)
      if code == 0 { return }
      // A seccomp filter that does not know the call returns EPERM.
      guard [EINVAL, ENOSYS, EOPNOTSUPP, EPERM].contains(code) else {
        throw SystemCallError("rename", both, errno: code)
      }
      if try isNameTaken(target) { throw SystemCallError("rename", both, errno: EEXIST) }
    }
    guard Glibc.rename(source, target) == 0 else { throw SystemCallError("rename", both) }
  }

  /// Gives a file a second name. It fails with `EEXIST` if that name is taken.
  public static func link(_ source: String, to target: String) throws(SystemCallError) {
    guard Glibc.link(source, target) == 0 else { throw SystemCallError("link", target) }
  }

  public static func makeSymbolicLink(_ path: String, to target: String) throws(SystemCallError) {
    guard symlink(target, path) == 0 else { throw SystemCallError("symlink", path) }
  }

  /// - Parameter mode: what this process wants to do, as in access(2).
  public static func checkAccess(_ path: String, _ mode: Int32) throws(SystemCallError) {
    guard access(path, mode) == 0 else { throw SystemCallError("access", path) }
  }

  public static func isExecutable(_ path: String) -> Bool { access(path, X_OK) == 0 }

  /// Succeeds if the file does not exist.
  public static func remove(_ path: String) throws(SystemCallError) {
    guard unlink(path) == 0 || errno == ENOENT else { throw SystemCallError("remove", path) }
  }

  public static func removeExisting(_ path: String) throws(SystemCallError) {
    guard unlink(path) == 0 else { throw SystemCallError("remove", path) }
  }
}
