import ApusBase
import Glibc

/// Reads the pages of an LMDB file without LMDB, which trusts everything that it maps.
///
/// It checks each page's structure before it uses the page, and reads with `pread`, so that neither a
/// damaged page nor a read error can end the process. The layout is that of LMDB 0.9 (`mdb.c`:
/// MDB_page, MDB_node, MDB_db, MDB_meta) on a little-endian machine with 64 bits.
final class PageWalk {
  private static let headerBytes = 16
  private static let nodeBytes = 8
  private static let metaBytes = 152
  private static let magic: UInt32 = 0xBEEF_C0DE
  /// `MDB_DATA_VERSION` in mdb.c.
  private static let dataVersion: UInt32 = 1
  private static let pageBytesRange = 512...65_536
  /// LMDB's CURSOR_STACK.
  private static let depthMax = 32
  /// More than any address space holds.
  private static let pagesMax: UInt64 = 1 << 44
  /// Leaves of an aged database lie in no order, so the kernel does not read ahead by itself.
  private static let readAheadBytes = 256 << 10

  private enum PageKind: UInt16 {
    case branch = 1
    case leaf = 2
    case overflow = 4
    case meta = 8
  }

  /// The root of a B+tree.
  struct Table {
    static let byteCount = 48
    /// MDB_INTEGERKEY.
    private static let integerKeys: UInt16 = 8

    fileprivate let depth: Int
    fileprivate let root: UInt64?
    fileprivate let hasIntegerKeys: Bool

    /// Nil if LMDB would not have written it for this store.
    init?(_ bytes: UnsafeRawBufferPointer, isFreeList: Bool = false) {
      guard bytes.count == Self.byteCount else { return nil }
      // The free list's flags also hold those of the environment, in their higher bits.
      let flags = bytes.littleEndian(UInt16.self, at: 4) & (isFreeList ? 0xff : 0xffff)
      let page = bytes.littleEndian(UInt64.self, at: 40)
      depth = Int(bytes.littleEndian(UInt16.self, at: 6))
      root = page == .max ? nil : page
      hasIntegerKeys = isFreeList
      guard flags == (isFreeList ? Self.integerKeys : 0), depth <= PageWalk.depthMax,
        (depth == 0) == (root == nil)
      else { return nil }
    }
  }

  /// A record in a leaf. Its buffers are valid during the visit.
  struct Entry {
    let key: UnsafeRawBufferPointer
    /// The value describes a ``Table``.
    let isTable: Bool
    /// The value, or the number of its first overflow page.
    fileprivate let inPage: UnsafeRawBufferPointer
    /// Nil if the value lies in the leaf.
    fileprivate let overflowBytes: Int?
  }

  typealias Visit = (Entry) throws(BackendError) -> Void

  let path: String
  /// LMDB's directory of tables.
  let directory: Table

  private let file: File
  private let fileBytes: Int
  private let meta: Meta
  private let progress: ReadProgress?
  private let report: (BackendError) throws(BackendError) -> Void
  /// For each page of the file, whether a tree or the free list has it.
  private var isClaimed: [Bool]
  private var readAhead: Set<Int> = []

  /// - Parameter report: receives each damaged place. It throws to end the walk, or returns to skip
  ///   that place.
  init(
    path: String, progress: ReadProgress? = nil,
    report: @escaping (BackendError) throws(BackendError) -> Void
  ) throws(BackendError) {
    let file = try onDisk(File(path, O_RDONLY))
    let fileBytes = try onDisk(file.byteCount())
    let meta = try Self.newestMeta(file, fileBytes, report)
    self.path = path
    self.progress = progress
    self.report = report
    self.fileBytes = fileBytes
    self.meta = meta
    self.file = file
    directory = meta.directory
    isClaimed = Array(repeating: false, count: fileBytes / meta.pageBytes)
  }

  // MARK: - Meta pages

  private struct Meta {
    let pageBytes: Int
    let pageCount: UInt64
    let transaction: UInt64
    let freeList: Table
    let directory: Table

    init?(_ bytes: UnsafeRawBufferPointer) {
      func table(at offset: Int) -> UnsafeRawBufferPointer {
        UnsafeRawBufferPointer(rebasing: bytes[offset..<offset + Table.byteCount])
      }
      pageBytes = Int(bytes.littleEndian(UInt32.self, at: 40))
      pageCount = bytes.littleEndian(UInt64.self, at: 136) &+ 1
      transaction = bytes.littleEndian(UInt64.self, at: 144)
      guard bytes.littleEndian(UInt16.self, at: 10) == PageKind.meta.rawValue,
        bytes.littleEndian(UInt32.self, at: 16) == PageWalk.magic,
        bytes.littleEndian(UInt32.self, at: 20) == PageWalk.dataVersion,
        PageWalk.pageBytesRange.contains(pageBytes), pageBytes.nonzeroBitCount == 1,
        (2...PageWalk.pagesMax).contains(pageCount), transaction < 1 << 62,
        let freeList = Table(table(at: 40), isFreeList: true), let directory = Table(table(at: 88))
      else { return nil }
      self.freeList = freeList
      self.directory = directory
    }
  }

  /// The first two pages hold the metas of the last two transactions, the even one first.
  private static func newestMeta(
    _ file: borrowing File, _ fileBytes: Int,
    _ report: (BackendError) throws(BackendError) -> Void
  ) throws(BackendError) -> Meta {
    var readError: BackendError?
    func readMeta(at offset: Int) -> Meta? {
      guard offset + metaBytes <= fileBytes else { return nil }
      do throws(BackendError) {
        return try read(file, metaBytes, at: offset).withUnsafeBytes { Meta($0) }
      } catch {
        readError = readError ?? error
        return nil
      }
    }
    // The file may come from a kernel with another page size, so only its metas can tell the size.
    let sizes = sequence(first: pageBytesRange.lowerBound) { 2 * $0 }
      .prefix(while: pageBytesRange.contains)
    let pageBytes =
      readMeta(at: 0)?.pageBytes ?? sizes.first { readMeta(at: $0)?.pageBytes == $0 } ?? 4096
    guard fileBytes >= 2 * pageBytes else {
      throw .cutShort(file: file.path, byteCount: fileBytes, expected: 2 * pageBytes)
    }
    var metas: [Meta] = []
    for id in 0..<2 {
      if let meta = readMeta(at: id * pageBytes), meta.pageBytes == pageBytes,
        meta.transaction == 0 || meta.transaction % 2 == id
      {
        metas.append(meta)
      } else {
        try report(
          readError ?? damage(file.path, UInt64(id), pageBytes, "the meta page is invalid"))
      }
    }
    guard let newest = metas.max(by: { $0.transaction < $1.transaction }) else {
      throw readError ?? .corrupted(file: file.path, detail: "both meta pages are invalid")
    }
    return newest
  }

  // MARK: - Trees

  /// Visits the records of a table in order.
  func walk(_ table: Table, _ visit: Visit) throws(BackendError) {
    guard let root = table.root else { return }
    var order = KeyOrder(hasIntegerKeys: table.hasIntegerKeys)
    try walk(page: root, height: table.depth, &order, visit)
  }

  /// Checks the list of free pages, after all tables: a page that is also in use would be overwritten.
  func checkFreeList() throws(BackendError) {
    var missing: UInt64 = 0
    try walk(meta.freeList) { (entry) throws(BackendError) in
      // A count, and as many page numbers.
      let numbers = try withValue(of: entry) { (value) throws(BackendError) in
        (0..<value.count / 8).map { value.littleEndian(UInt64.self, at: 8 * $0) }
      }
      guard entry.key.count == 8, let count = numbers.first, count < numbers.count else {
        throw .corrupted(file: path, detail: "an entry of the free list is invalid")
      }
      for id in numbers.dropFirst().prefix(Int(count)) {
        // Free pages at the end of the file may never have been written.
        if id >= isClaimed.count, id < meta.pageCount { missing += 1 } else { try claim(id) }
      }
    }
    guard UInt64(isClaimed.count) + missing >= meta.pageCount else {
      throw .corrupted(
        file: path,
        detail: "the meta page counts \(meta.pageCount) pages, the file has \(isClaimed.count)")
    }
  }

  /// Visits what looks like records in the pages that are neither free nor were reached: the leaves
  /// below a damaged branch, and leaves with a damaged header. Only a checksum can tell whether they
  /// are records.
  ///
  /// - Precondition: ``checkFreeList()`` has found no damage.
  func walkUnreachedLeaves(_ visit: Visit) throws(BackendError) {
    for id in isClaimed.indices.dropFirst(2) where !isClaimed[id] && id < meta.pageCount {
      guard let page = try? Self.read(file, meta.pageBytes, at: id * meta.pageBytes) else {
        continue
      }
      try page.withBuffer { (page) throws(BackendError) in
        // Slots beyond the last one in use may still point to records, which are visited once.
        var starts: Set<Int> = []
        for slot in 0..<(page.count - Self.headerBytes) / 2 {
          guard let node = Node(page, slot, isLeaf: true) else { return }
          if starts.insert(node.start).inserted, let entry = node.entry { try visit(entry) }
        }
      }
    }
  }

  /// Calls `body` with the value of a record.
  func withValue<Result>(
    of entry: Entry, _ body: (UnsafeRawBufferPointer) throws(BackendError) -> Result
  ) throws(BackendError) -> Result {
    guard let count = entry.overflowBytes else { return try body(entry.inPage) }
    let id = entry.inPage.littleEndian(UInt64.self, at: 0)
    guard id < isClaimed.count, count <= fileBytes else {
      throw damage(id, "a value lies outside the file")
    }
    return try Self.read(file, count, at: Int(id) * meta.pageBytes + Self.headerBytes)
      .withBuffer(body)
  }

  /// - Parameter height: 1 for a leaf.
  private func walk(
    page id: UInt64, height: Int, _ order: inout KeyOrder, _ visit: Visit
  ) throws(BackendError) {
    let bytes: Bytes
    do throws(BackendError) { bytes = try load(id, height > 1 ? .branch : .leaf) } catch {
      return try report(error)
    }
    try bytes.withBuffer { (page) throws(BackendError) in
      for slot in 0..<Self.nodeCount(page) {
        guard let node = Node(page, slot, isLeaf: height == 1) else { continue }
        // The first key of a branch is not used.
        if height == 1 || slot > 0, !order.advance(to: node.key, isSeparator: height > 1) {
          try report(damage(id, "keys are out of order"))
        }
        guard height == 1 else {
          try walk(page: node.child, height: height - 1, &order, visit)
          continue
        }
        do throws(BackendError) {
          guard let entry = node.entry else { throw damage(id, "entry \(slot) has invalid flags") }
          try claimOverflow(of: entry)
          try visit(entry)
        } catch {
          try report(error)
        }
      }
    }
  }

  /// Checks that the keys of leaves ascend, and that the separators in branches lie between them.
  private struct KeyOrder {
    let hasIntegerKeys: Bool
    var last: Bytes = []
    var lastIsSeparator = false

    mutating func advance(to key: UnsafeRawBufferPointer, isSeparator: Bool) -> Bool {
      let order =
        hasIntegerKeys
        ? Bytes(last.reversed()).compare(Bytes(key.reversed()))
        : last.withUnsafeBytes { $0.compare(key) }
      let ascends = order < 0 || order == 0 && lastIsSeparator
      if last.count == key.count {
        last.withUnsafeMutableBytes { $0.copyMemory(from: key) }
      } else {
        last.replaceSubrange(last.indices, with: key)
      }
      lastIsSeparator = isSeparator
      return ascends
    }
  }

  // MARK: - Pages

  /// Reads a branch or leaf whose nodes all lie within it, and claims it.
  private func load(_ id: UInt64, _ kind: PageKind) throws(BackendError) -> Bytes {
    try requireUnclaimed(id)
    let offset = Int(id) * meta.pageBytes
    if readAhead.insert(offset / Self.readAheadBytes).inserted {
      let start = offset - offset % Self.readAheadBytes
      posix_fadvise(file.descriptor, off_t(start), off_t(Self.readAheadBytes), POSIX_FADV_WILLNEED)
    }
    let bytes = try Self.read(file, meta.pageBytes, at: offset)
    try bytes.withBuffer { (page) throws(BackendError) in
      try checkHeader(page, id, kind)
      let lower = Int(page.littleEndian(UInt16.self, at: 12))
      let upper = Int(page.littleEndian(UInt16.self, at: 14))
      guard lower > Self.headerBytes, lower % 2 == 0, lower <= upper, upper <= page.count else {
        throw damage(id, "its header is invalid")
      }
      var used = 0
      for slot in 0..<Self.nodeCount(page) {
        guard let node = Node(page, slot, isLeaf: kind == .leaf), node.start >= upper else {
          throw damage(id, "entry \(slot) lies outside the page")
        }
        used += node.byteCount
      }
      // LMDB leaves no gaps between nodes (mdb_node_del).
      guard used == page.count - upper else { throw damage(id, "its entries do not add up") }
    }
    try claim(id)
    progress?(meta.pageBytes)
    return bytes
  }

  private func claimOverflow(of entry: Entry) throws(BackendError) {
    guard let byteCount = entry.overflowBytes else { return }
    let id = entry.inPage.littleEndian(UInt64.self, at: 0)
    try requireUnclaimed(id)
    let header = try Self.read(file, Self.headerBytes, at: Int(id) * meta.pageBytes)
    let pages = try header.withBuffer { (header) throws(BackendError) in
      try checkHeader(header, id, .overflow)
      return Int(header.littleEndian(UInt32.self, at: 12))
    }
    guard pages * meta.pageBytes >= Self.headerBytes + byteCount else {
      throw damage(id, "it is shorter than its value")
    }
    for page in id..<id + UInt64(pages) { try claim(page) }
    progress?(pages * meta.pageBytes)
  }

  private func checkHeader(
    _ page: UnsafeRawBufferPointer, _ id: UInt64, _ kind: PageKind
  ) throws(BackendError) {
    guard page.littleEndian(UInt64.self, at: 0) == id else {
      throw damage(id, "it has the number of another page")
    }
    guard page.littleEndian(UInt16.self, at: 10) == kind.rawValue else {
      throw damage(id, "it is not of the expected kind (\(kind))")
    }
  }

  private func requireUnclaimed(_ id: UInt64) throws(BackendError) {
    guard id >= 2, id < meta.pageCount else {
      throw damage(id, "it is referred to, but was never written")
    }
    guard id < isClaimed.count else {
      throw .cutShort(
        file: path, byteCount: fileBytes, expected: Int(meta.pageCount) * meta.pageBytes)
    }
    guard !isClaimed[Int(id)] else { throw damage(id, "it is referred to twice") }
  }

  private func claim(_ id: UInt64) throws(BackendError) {
    try requireUnclaimed(id)
    isClaimed[Int(id)] = true
  }

  private static func nodeCount(_ page: UnsafeRawBufferPointer) -> Int {
    (Int(page.littleEndian(UInt16.self, at: 12)) - headerBytes) / 2
  }

  private struct Node {
    /// F_BIGDATA and F_SUBDATA.
    private static let overflowFlag: UInt16 = 1
    private static let tableFlag: UInt16 = 2

    let start: Int
    let key: UnsafeRawBufferPointer
    /// In a leaf the length of the value; in a branch the lower bits of the child's number.
    private let low: UInt32
    private let flags: UInt16
    private let inPage: UnsafeRawBufferPointer

    /// Nil if it does not lie within the page.
    init?(_ page: UnsafeRawBufferPointer, _ slot: Int, isLeaf: Bool) {
      start = Int(page.littleEndian(UInt16.self, at: PageWalk.headerBytes + 2 * slot))
      let keyStart = start + PageWalk.nodeBytes
      guard start >= PageWalk.headerBytes, start % 2 == 0, keyStart <= page.count else {
        return nil
      }
      low = page.littleEndian(UInt32.self, at: start)
      flags = page.littleEndian(UInt16.self, at: start + 4)
      let keyEnd = keyStart + Int(page.littleEndian(UInt16.self, at: start + 6))
      let end = keyEnd + (!isLeaf ? 0 : flags & Self.overflowFlag != 0 ? 8 : Int(low))
      guard end <= page.count else { return nil }
      key = UnsafeRawBufferPointer(rebasing: page[keyStart..<keyEnd])
      inPage = UnsafeRawBufferPointer(rebasing: page[keyEnd..<end])
    }

    /// Nodes are aligned to two bytes.
    var byteCount: Int { (PageWalk.nodeBytes + key.count + inPage.count + 1) & ~1 }

    var child: UInt64 { UInt64(low) | UInt64(flags) << 32 }

    /// Nil if it has flags that the store does not use.
    var entry: Entry? {
      guard flags <= Self.tableFlag else { return nil }
      return Entry(
        key: key, isTable: flags == Self.tableFlag, inPage: inPage,
        overflowBytes: flags == Self.overflowFlag ? Int(low) : nil)
    }
  }

  private static func read(
    _ file: borrowing File, _ count: Int, at offset: Int
  ) throws(BackendError) -> Bytes {
    guard let bytes = try? file.read(count, at: offset) else {
      throw .unreadable(file: file.path, offset: offset)
    }
    guard bytes.count == count else {
      throw .corrupted(file: file.path, detail: "it ends within the bytes at offset \(offset)")
    }
    return bytes
  }

  private func damage(_ id: UInt64, _ reason: String) -> BackendError {
    Self.damage(path, id, meta.pageBytes, reason)
  }

  private static func damage(
    _ path: String, _ id: UInt64, _ pageBytes: Int, _ reason: String
  ) -> BackendError {
    .corrupted(file: path, detail: "page \(id) at offset \(id &* UInt64(pageBytes)): \(reason)")
  }
}
