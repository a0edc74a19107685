internal import Glibc

/// What all hard links of a file have in common (inode(7)).
public struct FileIdentity: Hashable, Sendable {
  public let device: UInt64
  public let inode: UInt64
}

/// What stat(2) says about a file.
public struct FileStatus: Equatable, Sendable {
  public enum Kind: UInt32, Sendable {
    case other = 0
    case pipe = 0o010000
    case directory = 0o040000
    case regular = 0o100000
    case socket = 0o140000
  }

  public let identity: FileIdentity
  public let kind: Kind
  public let permissions: UInt32, user: UInt32, group: UInt32
  public let byteCount: Int, allocatedBytes: Int, linkCount: Int
  /// Since 1970. A copy may bring an old `modified` along, but not an old `changed`.
  public let modified: Duration, changed: Duration

  /// Returns nil only if there is no such file.
  public init?(_ path: String, followingLinks: Bool = true) throws(SystemCallError) {
    var status = stat()
    guard (followingLinks ? stat(path, &status) : lstat(path, &status)) == 0 else {
      let error = SystemCallError("stat", path)
      if error.isAbsence { return nil } else { throw error }
    }
    self.init(status)
  }

  init(descriptor: Int32, path: String) throws(SystemCallError) {
    var status = stat()
    guard fstat(descriptor, &status) == 0 else { throw SystemCallError("fstat", path) }
    self.init(status)
  }

  private init(_ status: stat) {
    identity = FileIdentity(device: UInt64(status.st_dev), inode: UInt64(status.st_ino))
    kind = Kind(rawValue: status.st_mode & S_IFMT) ?? .other
    (permissions, user, group) = (status.st_mode & 0o777, status.st_uid, status.st_gid)
    (byteCount, allocatedBytes) = (status.st_size, status.st_blocks &* 512)
    linkCount = Int(clamping: status.st_nlink)
    (modified, changed) = (Duration(status.st_mtim), Duration(status.st_ctim))
  }
}
