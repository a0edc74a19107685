import ApusBase
import Glibc

/// The lock that etcd holds on its store while it runs (`flock` in bbolt's bolt_unix.go).
/// It is released with this object.
public final class EtcdStoreLock {
  private static let retryInterval: Duration = .milliseconds(100)

  private let descriptor: Int32

  /// - Parameters:
  ///   - isExclusive: for a caller that replaces the file.
  ///   - timeout: nil does not wait, and zero waits without limit.
  public init(_ path: String, isExclusive: Bool, timeout: Duration?) throws(StorageError) {
    let file = open(path, (isExclusive ? O_RDWR : O_RDONLY) | O_CLOEXEC)
    guard file >= 0 else { throw StorageError("open \(path): \(SystemText.error(errno))") }
    let deadline = ContinuousClock.now + (timeout ?? .zero)
    while flock(file, (isExclusive ? LOCK_EX : LOCK_SH) | LOCK_NB) != 0 {
      let code = errno
      guard code == EWOULDBLOCK, timeout == .zero || ContinuousClock.now < deadline else {
        close(file)
        throw StorageError(
          code == EWOULDBLOCK
            ? "\(path) is in use by another process" : "flock \(path): \(SystemText.error(code))")
      }
      blockThread(for: Self.retryInterval)
    }
    descriptor = file
  }

  deinit { close(descriptor) }
}
