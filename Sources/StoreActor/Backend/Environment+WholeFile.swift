import CApusLMDB
import Glibc

extension Environment {
  /// LMDB does not look whether the file has all its pages, and reading one behind its end is a bus
  /// error. Pages may only be missing there if they are free: those were never written.
  static func requireWholeFile(
    _ handle: OpaquePointer, _ path: String
  ) throws(BackendError) {
    var info = MDB_envinfo()
    var statistics = MDB_stat()
    var descriptor = mdb_filehandle_t()
    var status = stat()
    try check(mdb_env_info(handle, &info), "info", path)
    try check(mdb_env_stat(handle, &statistics), "statistics", path)
    try check(mdb_env_get_fd(handle, &descriptor), "descriptor", path)
    guard fstat(descriptor, &status) == 0 else { throw .system(path, "fstat", errno) }
    let pageBytes = Int(statistics.ms_psize)
    let expected = (Int(info.me_last_pgno) + 1) * pageBytes
    let byteCount = Int(status.st_size)
    guard byteCount < expected else { return }
    let firstMissing = byteCount / pageBytes
    // A hole costs no room, and makes the free list readable wherever it lies.
    guard ftruncate(descriptor, off_t(expected)) == 0 else {
      throw .cutShort(file: path, byteCount: byteCount, expected: expected)
    }
    let free = try? freePages(handle, path, from: firstMissing)
    guard free == expected / pageBytes - firstMissing else {
      _ = ftruncate(descriptor, status.st_size)
      throw .cutShort(file: path, byteCount: byteCount, expected: expected)
    }
  }

  /// How many pages of the free list have at least this number. LMDB keeps it in table 0, as lists of
  /// page numbers behind their count.
  private static func freePages(
    _ handle: OpaquePointer, _ path: String, from first: Int
  ) throws(BackendError) -> Int {
    var txn: OpaquePointer?
    try check(mdb_txn_begin(handle, nil, UInt32(MDB_RDONLY), &txn), "begin read", path)
    defer { mdb_txn_abort(txn) }
    var cursor: OpaquePointer?
    try check(mdb_cursor_open(txn, 0, &cursor), "open cursor", path)
    defer { mdb_cursor_close(cursor) }
    var found = 0
    var (key, value) = (MDB_val(), MDB_val())
    var code = mdb_cursor_get(cursor, &key, &value, MDB_FIRST)
    while code == 0 {
      let pages = value.buffer.bindMemory(to: Int.self)
      found += pages.dropFirst().prefix(pages.first ?? 0).count { $0 >= first }
      code = mdb_cursor_get(cursor, &key, &value, MDB_NEXT)
    }
    if code != MDB_NOTFOUND { try check(code, "read", path) }
    return found
  }
}
