internal import Glibc

/// A lock on a file or directory, which lasts as long as this object (flock(2)).
///
/// It excludes other processes, and a second lock in this process.
public final class FileLock: Sendable {
  public let file: File

  private init(_ file: consuming File) { self.file = file }

  /// Returns nil if somebody else holds the lock.
  public static func take(
    _ file: consuming File, isShared: Bool = false
  ) throws(SystemCallError) -> FileLock? {
    do { try file.call("flock") { flock($0, (isShared ? LOCK_SH : LOCK_EX) | LOCK_NB) } } catch {
      if error.errno == EWOULDBLOCK { return nil } else { throw error }
    }
    return FileLock(file)
  }

  public static func wait(for file: consuming File) throws(SystemCallError) -> FileLock {
    try file.call("flock") { flock($0, LOCK_EX) }
    return FileLock(file)
  }

  /// Closing is not enough while a new child process still has a copy of the descriptor.
  deinit { _ = flock(file.descriptor, LOCK_UN) }
}
