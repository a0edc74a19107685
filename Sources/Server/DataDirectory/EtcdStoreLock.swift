import ApusBase
import Glibc

/// The lock that etcd holds on its store while it runs (`flock` in bbolt's bolt_unix.go).
/// It is released with this object.
public final class EtcdStoreLock {
  private static let retryInterval: Duration = .milliseconds(100)

  /// Nil if a reader cannot open the file. It finds that out again if it needs the file.
  private var lock: FileLock?

  /// - Parameters:
  ///   - isExclusive: for a caller that replaces the file.
  ///   - wal: a directory whose files must be unlocked too. etcd holds no lock on its store while it
  ///     swaps the file in a defragmentation, but keeps its WAL locked.
  ///   - timeout: nil does not wait, and zero waits without limit.
  public init(_ path: String, isExclusive: Bool, wal: String?, timeout: Duration?) throws {
    let deadline = ContinuousClock.now + (timeout ?? .zero)
    while true {
      let isHeld = try tryLock(path, isExclusive: isExclusive)
      do {
        if isHeld, try wal.map(Self.hasLockedFile) != true { return }
      } catch {
        // A reader changes nothing, and may have come to save the store of a failed WAL disk.
        if isExclusive { throw error } else { return }
      }
      lock = nil
      guard timeout == .zero || ContinuousClock.now < deadline else {
        throw StorageError("\(isHeld ? wal ?? path : path) is in use by another process")
      }
      blockThread(for: Self.retryInterval)
    }
  }

  /// Each attempt opens the path again, because etcd replaces the file when it defragments it or
  /// receives a snapshot. A lock on the replaced file would not keep etcd out.
  private func tryLock(_ path: String, isExclusive: Bool) throws -> Bool {
    do {
      lock = try FileLock.take(File(path, isExclusive ? O_RDWR : O_RDONLY), isShared: !isExclusive)
    } catch {
      if error.call == "open", !isExclusive, !error.isFailedLookAtDatabase { return true }
      throw error
    }
    guard let lock else { return false }
    return try lock.file.status().identity == FileStatus(path)?.identity
  }

  private static func hasLockedFile(_ directory: String) throws -> Bool {
    try Directory.namesIfPresent(directory).filter { $0.hasSuffix(".wal") }.contains { name in
      do throws(SystemCallError) {
        return try isLocked(File(directory + "/" + name, O_RDONLY))
      } catch {
        if error.errno == ENOENT { return false } else { throw error }
      }
    }
  }

  /// `F_GETLK` takes no lock, and also reports the open file description locks that etcd and Apus
  /// hold on their segments (fcntl(2)).
  private static func isLocked(_ file: borrowing File) throws(SystemCallError) -> Bool {
    var request = flock()
    request.l_type = Int16(F_RDLCK)
    let result = withUnsafeMutablePointer(to: &request) { [descriptor = file.descriptor] in
      fcntl(descriptor, F_GETLK, UnsafeMutableRawPointer($0))
    }
    guard result == 0 else { throw SystemCallError("test the lock of", file.path) }
    return request.l_type != F_UNLCK
  }
}
