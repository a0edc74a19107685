import ApusBase
import Glibc

/// The lock that etcd holds on its store while it runs (`flock` in bbolt's bolt_unix.go).
/// It is released with this object.
public final class EtcdStoreLock {
  public enum Purpose: Equatable {
    case reading
    /// etcd holds no lock on its store while it swaps the file in a defragmentation. So a caller
    /// that replaces the file also waits until nobody has locked the WAL in this directory.
    case replacing(wal: String)
  }

  private static let retryInterval: Duration = .milliseconds(100)

  private let descriptor: Int32

  /// - Parameter timeout: nil does not wait, and zero waits without limit.
  public init(_ path: String, for purpose: Purpose, timeout: Duration?) throws(StorageError) {
    let deadline = ContinuousClock.now + (timeout ?? .zero)
    var file = try Self.tryLock(path, for: purpose)
    while file == nil, timeout == .zero || ContinuousClock.now < deadline {
      blockThread(for: Self.retryInterval)
      file = try Self.tryLock(path, for: purpose)
    }
    guard let file else { throw StorageError("\(path) is in use by another process") }
    descriptor = file
  }

  deinit { close(descriptor) }

  /// Each attempt opens the path again, because etcd replaces the file when it defragments it or
  /// receives a snapshot. A lock on the replaced file would not keep etcd out.
  private static func tryLock(_ path: String, for purpose: Purpose) throws(StorageError) -> Int32? {
    let file = open(path, (purpose == .reading ? O_RDONLY : O_RDWR) | O_CLOEXEC)
    guard file >= 0 else { throw StorageError("open \(path): \(SystemText.error(errno))") }
    let code = flock(file, (purpose == .reading ? LOCK_SH : LOCK_EX) | LOCK_NB) == 0 ? 0 : errno
    var (locked, named) = (stat(), stat())
    var isHeld =
      code == 0 && fstat(file, &locked) == 0 && stat(path, &named) == 0
      && locked.st_ino == named.st_ino
    if isHeld, case .replacing(let wal) = purpose { isHeld = !hasLockedFile(wal) }
    if isHeld { return file }
    close(file)
    if code == 0 || code == EWOULDBLOCK { return nil }
    throw StorageError("flock \(path): \(SystemText.error(code))")
  }

  /// `F_GETLK` takes no lock, and also reports the open file description locks that etcd and Apus
  /// hold on their segments (fcntl(2)).
  private static func hasLockedFile(_ directory: String) -> Bool {
    ((try? Directory.names(directory)) ?? []).contains { name in
      let file = open(directory + "/" + name, O_RDONLY | O_CLOEXEC)
      guard file >= 0 else { return false }
      defer { close(file) }
      var request = flock()
      request.l_type = Int16(F_RDLCK)
      let result = withUnsafeMutablePointer(to: &request) {
        fcntl(file, F_GETLK, UnsafeMutableRawPointer($0))
      }
      return result == 0 && request.l_type != F_UNLCK
    }
  }
}
