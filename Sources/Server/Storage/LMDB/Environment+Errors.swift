import ApusBase
import CApusLMDB
import Glibc

/// What LMDB's codes mean.
extension Environment {
  func check(_ code: Int32, _ operation: String) throws(BackendError) {
    if code != 0 { throw failure(code, operation) }
  }

  func failure(_ code: Int32, _ operation: String) -> BackendError {
    switch code {
    case MDB_MAP_FULL: .mapFull(file: path, mapBytes: mapBytes)
    // LMDB also reports a short write as EIO.
    case EIO: .system(path, operation, reasonOfShortWrite() ?? EIO)
    case _ where Self.isDamage(code): damaged("\(operation): \(Self.text(of: code))")
    default: Self.failure(code, operation, path)
    }
  }

  func commitFailure(_ code: Int32) -> BackendError {
    var txn: OpaquePointer?
    let state = mdb_txn_begin(handle, nil, UInt32(MDB_RDONLY), &txn)
    if let txn { mdb_txn_abort(txn) }
    // After any failure to write a meta page, LMDB refuses all further use of the environment.
    return state == MDB_PANIC
      ? .ioFailure(file: path, operation: "write of a meta page", errno: code)
      : failure(code, "commit")
  }

  /// Finds the errno behind a short write, by writing past the end of the file until that fails.
  /// LMDB has no data there, and the file is truncated back afterwards.
  private func reasonOfShortWrite() -> Int32? {
    guard let file, let end = try? file.byteCount() else { return nil }
    defer { try? file.truncate(to: end) }
    let block = Bytes(repeating: 0, count: 1 << 20)
    for step in 0..<8 {
      do { try file.write(block, at: end + step * block.count) } catch {
        return FileFailure(errno: error.errno) == .noRoom ? error.errno : EIO
      }
    }
    return nil
  }

  static func check(
    _ code: Int32, _ operation: String, _ path: String
  ) throws(BackendError) {
    if code != 0 { throw failure(code, operation, path) }
  }

  static func failure(_ code: Int32, _ operation: String, _ path: String) -> BackendError {
    switch code {
    case 1...: .system(path, operation, code)
    case MDB_READERS_FULL: .tooManyReaders(file: path)
    case _ where isDamage(code): .corrupted(file: path, detail: "\(operation): \(text(of: code))")
    default: .refused(file: path, operation: operation, reason: text(of: code))
    }
  }

  /// An append finds its key in use (MDB_KEYEXIST) only where keys are out of order.
  private static func isDamage(_ code: Int32) -> Bool {
    [
      APUS_FAULT, MDB_PAGE_NOTFOUND, MDB_CORRUPTED, MDB_INVALID, MDB_VERSION_MISMATCH,
      MDB_CURSOR_FULL, MDB_PAGE_FULL, MDB_INCOMPATIBLE, MDB_BAD_TXN, MDB_KEYEXIST,
    ].contains(code)
  }

  private static func text(of code: Int32) -> String {
    guard code != APUS_FAULT else { return "a page is invalid or cannot be read" }
    return mdb_strerror(code).map { String(cString: $0) } ?? "error \(code)"
  }
}
