import ApusBase
import CApusIntrinsics
import Glibc

/// The file beside the store in which LMDB notes who reads it. It has no content that must survive, and
/// is written through a map, where a disk without room is a bus error instead of an error code.
///
/// So its blocks are allocated before LMDB gets it. That does not help on btrfs, which takes new blocks
/// with every write: there the file lies in memory, and a link stands in its place.
struct ReaderTable {
  private static let folder = "/dev/shm/apus-"
  private static let name = "/readers"

  /// Where the link leads to, if there is one.
  private let target: String?

  /// Makes the file at `path`, or keeps the one that is there.
  init(path: String, byteCount: Int) throws(BackendError) {
    let directory = Path.directory(of: path)
    target = apus_is_on_btrfs(directory) != 0 ? Self.link(path, byteCount) : nil
    if target != nil { return }
    let file = try OwnedFile(path: path, flags: O_RDWR | O_CREAT)
    let code = posix_fallocate(file.descriptor, 0, off_t(byteCount))
    guard code == 0 else { throw .system(path, "allocate", code) }
  }

  /// Nobody uses it any more. What a killed process left is used again at the next start.
  func remove() {
    guard let target else { return }
    unlink(target)
    rmdir(String(target.dropLast(Self.name.count)))
  }

  /// Nil if there is no memory to be had: then the disk has to do.
  private static func link(_ path: String, _ byteCount: Int) -> String? {
    if let old = destination(of: path), allocate(old, byteCount) { return old }
    var template = Array("\(folder)XXXXXX".utf8CString)
    guard let made = mkdtemp(&template) else { return nil }
    let directory = String(cString: made)
    let target = directory + name
    unlink(path)
    if allocate(target, byteCount), symlink(target, path) == 0 { return target }
    unlink(target)
    rmdir(directory)
    return nil
  }

  private static func destination(of path: String) -> String? {
    var text = [UInt8](repeating: 0, count: 256)
    let count = text.withUnsafeMutableBytes { raw in
      readlink(path, raw.baseAddress!.assumingMemoryBound(to: CChar.self), raw.count)
    }
    guard count > 0 else { return nil }
    let target = String(decoding: text[..<count], as: UTF8.self)
    return target.hasPrefix(folder) && target.hasSuffix(name) ? target : nil
  }

  /// False also if another process has the file: that of the store of which this one is a copy.
  private static func allocate(_ target: String, _ byteCount: Int) -> Bool {
    mkdir(String(target.dropLast(name.count)), 0o700)
    let file = open(target, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
    guard file >= 0 else { return false }
    defer { close(file) }
    var lock = flock()
    lock.l_type = Int16(F_WRLCK)
    lock.l_whence = Int16(SEEK_SET)
    let isFree = withUnsafeMutablePointer(to: &lock) {
      fcntl(file, F_GETLK, UnsafeMutableRawPointer($0)) == 0 && $0.pointee.l_type == F_UNLCK
    }
    return isFree && posix_fallocate(file, 0, off_t(byteCount)) == 0
  }
}
