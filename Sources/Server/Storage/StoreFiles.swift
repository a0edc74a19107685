public import ApusBase
import Glibc

/// Names inside a store's directory.
enum StoreFile {
  /// The LMDB data file, and beside it LMDB's own reader table.
  static let data = "store.lmdb"
  static let dataLock = "store.lmdb-lock"
  /// A data file under construction: first creation, defragmentation, snapshot install.
  static let temporary = "store.lmdb.tmp"
  static let temporaryLock = "store.lmdb.tmp-lock"
  /// Held by the process that owns the directory; contains its pid.
  static let owner = "store.lock"
}

/// Runs a file operation, and reports its failure as an error of the store.
public func onDisk<Value: ~Copyable>(
  _ operation: @autoclosure () throws(SystemCallError) -> Value
) throws(BackendError) -> Value {
  do throws(SystemCallError) { return try operation() } catch { throw BackendError(error) }
}

/// Ownership of a store's directory by this process, as long as the object lives.
///
/// `flock` excludes other processes and a second handle in this one; LMDB needs both.
final class DirectoryLock: Sendable {
  private let lock: FileLock?

  /// - Parameter isShared: only excludes a writer, and writes nothing itself.
  init(directory: String, isShared: Bool = false) throws(BackendError) {
    let path = directory + "/" + StoreFile.owner
    do {
      lock = try FileLock.take(
        File(path, isShared ? O_RDONLY : O_RDWR | O_CREAT), isShared: isShared)
    } catch {
      // Without the file there is no owner.
      guard isShared, error.errno == ENOENT else { throw BackendError(error) }
      lock = nil
      return
    }
    guard let lock else {
      let text = String(decoding: (try? WholeFile.read(path, bytesMax: 16)) ?? [], as: UTF8.self)
      throw .directoryInUse(directory: directory, ownerPID: Int32(text.prefix(while: \.isNumber)))
    }
    guard !isShared else { return }
    // This only informs a second process. The lock itself does not depend on it.
    try? lock.file.truncate(to: 0)
    try? lock.file.write(Bytes("\(getpid())\n".utf8), at: 0)
  }
}
