import ApusBase
import CApusLMDB
import Glibc
import Synchronization

/// An open LMDB file with its ten tables.
///
/// The handle may be used on any thread, but a transaction belongs to the caller that began it. The
/// file is closed when the backend and all read views have released this object.
final class Environment: Sendable {
  // LMDB synchronises the environment itself; the pointer never changes.
  nonisolated(unsafe) let handle: OpaquePointer
  /// Indexed by `BackendBucket.rawValue`.
  let tables: [MDB_dbi]
  /// The name the file has, or will have once installed: for error texts.
  let path: String
  let mapBytes: Int
  let pageBytes: Int
  let format: StoreFormat
  /// Keeps the directory locked while any of its files is open.
  private let owner: DirectoryLock
  /// Nil for a file that is opened read-only.
  private let readers: ReaderTable?
  /// As of the write transaction under way. LMDB admits one writer at a time.
  nonisolated(unsafe) var writtenSummary = StoreSummary()
  private let firstDamage = Mutex<BackendError?>(nil)
  /// Whether the current meta pages are known to be durable.
  let hasProvenMetas: Atomic<Bool>
  /// The last transaction that did more to the `key` table than to append. Set before its commit.
  let lastRearrangement = Atomic<Int>(0)

  static let mapBytesMin = 16 << 20
  static let readersMax: UInt32 = 1_024
  /// LMDB takes 64 bytes per reader and a header; a larger file only admits more readers.
  private static let lockFileBytes = 64 * Int(readersMax) + 4_096

  /// Opens the store's file, which has passed ``TableWalk/check(path:progress:)``, or creates the
  /// temporary one. If the kernel refuses a map of `options.mapBytes`, tries halves.
  init(
    directory: String, isNew: Bool, options: BackendOptions, owner: DirectoryLock
  ) throws(BackendError) {
    let path = directory + "/" + StoreFile.data
    let file = directory + "/" + (isNew ? StoreFile.temporary : StoreFile.data)
    let noSync = isNew || options.noSync
    // Without MDB_NOMETASYNC, LMDB writes its meta pages through a second descriptor, on which
    // Linux reports an old error of the first one again (errseq_t). `write` syncs them instead.
    var flags = MDB_NOSUBDIR | MDB_NOTLS | MDB_NOMETASYNC | (noSync ? MDB_NOSYNC : 0)
    if options.isReadOnly {
      // The directory's lock keeps writers away, so LMDB's own is not needed.
      flags |= MDB_RDONLY | MDB_NOLOCK
      readers = nil
    } else {
      readers = try ReaderTable(path: file + "-lock", byteCount: Self.lockFileBytes)
    }
    var room = max(options.mapBytes, Self.mapBytesMin)
    while true {
      do {
        handle = try Self.openHandle(file, path, room, flags)
        break
      } catch .ioFailure(_, _, let code)
        where (code == ENOMEM || code == EINVAL) && room / 2 >= Self.mapBytesMin
      {
        room /= 2
      }
    }
    self.path = path
    self.owner = owner
    hasProvenMetas = Atomic(noSync || options.isReadOnly)
    do {
      (tables, format) = try Self.openTables(handle, path, creating: isNew ? options.format : nil)
    } catch {
      mdb_env_close(handle)
      throw error
    }
    var info = MDB_envinfo()
    var statistics = MDB_stat()
    mdb_env_info(handle, &info)
    mdb_env_stat(handle, &statistics)
    self.mapBytes = Int(info.me_mapsize)
    pageBytes = Int(statistics.ms_psize)
  }

  deinit {
    mdb_env_close(handle)
    readers?.remove()
  }

  private static func openHandle(
    _ file: String, _ path: String, _ mapBytes: Int, _ flags: Int32
  ) throws(BackendError) -> OpaquePointer {
    var created: OpaquePointer?
    try check(mdb_env_create(&created), "create environment", path)
    guard let handle = created else {
      throw .ioFailure(file: path, operation: "open", errno: ENOMEM)
    }
    do {
      try check(mdb_env_set_mapsize(handle, mapBytes), "set map size", path)
      try check(mdb_env_set_maxdbs(handle, UInt32(BackendBucket.allCases.count)), "tables", path)
      try check(mdb_env_set_maxreaders(handle, readersMax), "set readers", path)
      MappedFaults.catchAssertions(of: handle)
      try check(mdb_env_open(handle, file, UInt32(flags), 0o600), "open", path)
    } catch {
      mdb_env_close(handle)
      throw error
    }
    return handle
  }

  /// - Parameter creating: the format of a new file; nil for one that exists.
  private static func openTables(
    _ handle: OpaquePointer, _ path: String, creating: StoreFormat?
  ) throws(BackendError) -> ([MDB_dbi], StoreFormat) {
    var begun: OpaquePointer?
    let flags = UInt32(creating == nil ? MDB_RDONLY : 0)
    try check(mdb_txn_begin(handle, nil, flags, &begun), "begin", path)
    guard let txn = begun else { throw .corrupted(file: path, detail: "no transaction") }
    var tables: [MDB_dbi] = []
    for bucket in BackendBucket.allCases {
      var table: MDB_dbi = 0
      let code = bucket.name.withUTF8Buffer {
        mdb_dbi_open(
          txn, UnsafeRawPointer($0.baseAddress!).assumingMemoryBound(to: CChar.self),
          creating == nil ? 0 : UInt32(MDB_CREATE), &table)
      }
      guard code == 0 else {
        mdb_txn_abort(txn)
        throw failure(code, "open table", path)
      }
      tables.append(table)
    }
    var summary = MDB_val()
    let code =
      creating == .withChecksums ? putSummary(StoreSummary(), txn) : getSummary(&summary, txn)
    guard code == 0 || code == MDB_NOTFOUND else {
      mdb_txn_abort(txn)
      throw failure(code, "open", path)
    }
    try check(mdb_txn_commit(txn), "commit", path)
    return (tables, code == 0 ? .withChecksums : .withoutChecksums)
  }

  /// The first corruption of pages or records that any thread has found, not counting damaged
  /// values.
  var damage: BackendError? { firstDamage.withLock { $0 } }

  /// The error for damage to this file, which is remembered.
  func damaged(_ detail: String) -> BackendError {
    let error = BackendError.corrupted(file: path, detail: detail)
    firstDamage.withLock { $0 = $0 ?? error }
    return error
  }

  func table(_ bucket: BackendBucket) -> MDB_dbi { tables[Int(bucket.rawValue)] }

  /// What a key of the `key` table says.
  func revision(
    of key: UnsafeRawBufferPointer
  ) throws(BackendError) -> (revision: Revision, isTombstone: Bool) {
    guard let parsed = RevisionKey.parse(key) else {
      throw damaged("a key of the key table is not a revision")
    }
    return parsed
  }

  // MARK: Transactions

  /// The ID of the newest transaction that is visible to readers.
  var lastTransaction: Int {
    var info = MDB_envinfo()
    mdb_env_info(handle, &info)
    return info.me_last_txnid
  }

  func beginRead() throws(BackendError) -> OpaquePointer {
    var txn: OpaquePointer?
    try check(mdb_txn_begin(handle, nil, UInt32(MDB_RDONLY), &txn), "begin read")
    guard let txn else { throw .corrupted(file: path, detail: "no transaction") }
    return txn
  }

  func beginWrite() throws(BackendError) -> OpaquePointer {
    var txn: OpaquePointer?
    try check(mdb_txn_begin(handle, nil, 0, &txn), "begin")
    guard let txn else { throw .corrupted(file: path, detail: "no transaction") }
    do throws(BackendError) { writtenSummary = try summary(txn) ?? StoreSummary() } catch {
      mdb_txn_abort(txn)
      throw error
    }
    return txn
  }

  /// Runs `body` in a write transaction: committed on return, and durable unless syncs are off;
  /// aborted on an error.
  func write<Result>(
    _ body: (OpaquePointer) throws(BackendError) -> Result
  ) throws(BackendError) -> Result {
    try proveMetas()
    forgetDeadReaders()
    let txn = try beginWrite()
    let result: Result
    do {
      result = try body(txn)
    } catch {
      mdb_txn_abort(txn)
      throw error
    }
    try commit(txn)
    return result
  }

  /// The data file, which LMDB closes.
  var file: File? {
    var descriptor = mdb_filehandle_t()
    guard mdb_env_get_fd(handle, &descriptor) == 0 else { return nil }
    return File(unowned: descriptor, path: path)
  }

  // MARK: Size

  /// Bytes of the file that LMDB has handed out, and of those the ones that hold live pages.
  func measure() throws(BackendError) -> (allocated: Int, inUse: Int) {
    let txn = try beginRead()
    defer { mdb_txn_abort(txn) }
    var info = MDB_envinfo()
    try check(mdb_env_info(handle, &info), "info")
    // Tables 0 and 1 are LMDB's own: the free list and the directory of tables.
    var pages = 2
    for table in [0, 1] + tables {
      var statistics = MDB_stat()
      try check(apus_guarded_stat(MappedFaults.slot, txn, table, &statistics), "statistics")
      pages &+= statistics.ms_branch_pages &+ statistics.ms_leaf_pages
      pages &+= statistics.ms_overflow_pages
    }
    guard (1..<mapBytes / pageBytes).contains(info.me_last_pgno) else {
      throw damaged("the meta page has an invalid count of pages")
    }
    // LMDB's counts have no checksum, and nothing but these sizes depends on them.
    let allocated = info.me_last_pgno + 1
    return (allocated * pageBytes, max(0, min(pages, allocated)) * pageBytes)
  }
}

extension MDB_val {
  init(_ bytes: UnsafeRawBufferPointer) {
    self.init(
      mv_size: bytes.count, mv_data: UnsafeMutableRawPointer(mutating: bytes.baseAddress))
  }

  var buffer: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: mv_data, count: mv_size) }
}

/// A position in one table. Keys and values are as they are stored, and are not verified.
struct TableCursor: ~Copyable {
  private let cursor: OpaquePointer
  private let environment: Environment

  init(_ environment: Environment, _ txn: OpaquePointer, _ bucket: BackendBucket)
    throws(BackendError)
  {
    var opened: OpaquePointer?
    try environment.check(
      apus_guarded_cursor_open(MappedFaults.slot, txn, environment.table(bucket), &opened),
      "open cursor")
    guard let opened else { throw .corrupted(file: environment.path, detail: "no cursor") }
    cursor = opened
    self.environment = environment
  }

  deinit { mdb_cursor_close(cursor) }

  typealias Entry = (key: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer)

  func last() throws(BackendError) -> Entry? { try move(MDB_LAST, MDB_val()) }

  func next() throws(BackendError) -> Entry? { try move(MDB_NEXT, MDB_val()) }

  /// Like `next`, with prefetching for long scans. LMDB fills a leaf from its end, which defeats
  /// the hardware prefetcher. The next leaf is usually the next page, with entries of similar size.
  func nextOfMany() throws(BackendError) -> Entry? {
    let entry = try next()
    if let start = entry?.key.baseAddress {
      prefetchMemory(at: start + environment.pageBytes - 64, byteCount: 129)
    }
    return entry
  }

  /// Returns the entry at exactly `key`. If it is on the cursor's current page, LMDB skips the
  /// descent from the root.
  func find(_ key: UnsafeRawBufferPointer) throws(BackendError) -> Entry? {
    try move(MDB_SET_KEY, MDB_val(key))
  }

  /// Rebinds the cursor to a new or renewed read transaction.
  func renew(_ txn: OpaquePointer) throws(BackendError) {
    try environment.check(apus_guarded_cursor_renew(MappedFaults.slot, txn, cursor), "renew cursor")
  }

  /// The first entry at or after `key`; an empty `key` is the table's beginning.
  func seek(_ key: UnsafeRawBufferPointer) throws(BackendError) -> Entry? {
    key.isEmpty ? try move(MDB_FIRST, MDB_val()) : try move(MDB_SET_RANGE, MDB_val(key))
  }

  /// The first record at or after `revision`.
  func seek(_ revision: Revision) throws(BackendError) -> Entry? {
    try RevisionKey.bytes(revision).withBuffer { (key) throws(BackendError) in try seek(key) }
  }

  /// Removes the entry at which it stands.
  func delete() throws(BackendError) {
    try environment.check(apus_guarded_cursor_del(MappedFaults.slot, cursor), "delete")
  }

  private func move(_ operation: MDB_cursor_op, _ from: MDB_val) throws(BackendError) -> Entry? {
    var key = from
    var value = MDB_val()
    let code = apus_guarded_cursor_get(MappedFaults.slot, cursor, &key, &value, operation)
    if code == MDB_NOTFOUND { return nil }
    try environment.check(code, "read")
    return (key.buffer, value.buffer)
  }
}
