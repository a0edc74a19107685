import ApusBase
import Glibc
import Synchronization

/// An open file of a ``Folder``.
final class FolderFile: Sendable {
  let path: String
  /// Locked during each call, so that a call that was abandoned never meets a closed file.
  private let file: Mutex<File?>

  init(_ path: String, flags: Int32) throws(TargetError) {
    self.path = path
    do { file = Mutex(try File(path, flags)) } catch {
      throw TargetError(error, kind: error.errno == ENOENT && flags & O_CREAT == 0 ? .missing : nil)
    }
  }

  /// Empty at the end of the file.
  func read(atMost count: Int) throws(TargetError) -> Bytes {
    try use { (file) throws(SystemCallError) in try file.read(count) }
  }

  func write(_ bytes: Bytes) throws(TargetError) {
    try use { (file) throws(SystemCallError) in try file.write(bytes) }
  }

  func sync() throws(TargetError) { try use { (file) throws(SystemCallError) in try file.sync() } }

  /// Waits at most a second, because it also runs while a member stops.
  func close(deleting: Bool) {
    try? Cancellation().run(timeout: .seconds(1)) { [self] in
      file.withLock { $0 = nil }
      if deleting { try? FileSystem.remove(path) }
    }
  }

  private func use<Value: Sendable>(
    _ body: (borrowing File) throws(SystemCallError) -> Value
  ) throws(TargetError) -> Value {
    try file.withLock { (file) throws(TargetError) in
      guard file != nil else { throw .closed(path) }
      do throws(SystemCallError) { return try body(file!) } catch { throw TargetError(error) }
    }
  }
}

extension TargetError {
  /// - Parameter kind: nil derives the kind from the error number.
  init(_ error: SystemCallError, kind: Kind? = nil) {
    let derived: Kind =
      switch error.errno {
      case _ where FileFailure(errno: error.errno) == .noRoom: .full
      case EACCES, EPERM, EROFS, ENOTDIR, EISDIR, EEXIST, ELOOP, ENAMETOOLONG: .refused
      default: .unreachable
      }
    self.init(kind ?? derived, "\(error)")
  }
}
