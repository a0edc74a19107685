import ApusBase
import Glibc

/// Goes through the pages of a store's file without LMDB, which trusts what it maps: a damaged page, or a file
/// that was cut short, would end the process.
///
/// The format is that of LMDB 0.9 (`mdb.c`: MDB_page, MDB_node, MDB_db, MDB_meta), little-endian with 64 bits.
/// There are no checksums in it: values that were changed look whole.
struct PageCheck: ~Copyable {
  private static let headerBytes = 16
  private static let nodeBytes = 8
  private static let tableBytes = 48
  private static let magic: UInt32 = 0xBEEF_C0DE
  private static let noPage = UInt64.max
  private static let pageBytesRange = 512...65_536

  private enum PageFlag {
    static let branch: UInt16 = 0x01
    static let leaf: UInt16 = 0x02
    static let overflow: UInt16 = 0x04
    static let meta: UInt16 = 0x08
  }

  private enum NodeFlag {
    static let overflow: UInt16 = 0x01
    static let table: UInt16 = 0x02
  }

  private struct Table {
    let depth: Int
    let root: UInt64

    init(_ bytes: UnsafeRawBufferPointer, at offset: Int) {
      depth = Int(bytes.littleEndian(UInt16.self, at: offset + 6))
      root = bytes.littleEndian(UInt64.self, at: offset + 40)
    }
  }

  private let file: OwnedFile
  private let fileBytes: Int
  private let progress: ReadProgress?
  private var pageBytes = 0
  private var pageCount: UInt64 = 0
  private var seen: [Bool] = []

  /// - Throws: `corrupted`, with the place of the first page that is not as LMDB writes it.
  static func run(path: String, progress: ReadProgress? = nil) throws(BackendError) {
    var check = try PageCheck(path, progress)
    let tables = try check.readMetas()
    // The list of free pages, whose keys are numbers, and the directory of tables.
    try check.walk(tables.free, isOrdered: false)
    try check.walk(tables.main, isOrdered: true)
  }

  private init(_ path: String, _ progress: ReadProgress?) throws(BackendError) {
    self.progress = progress
    let file = try OwnedFile(path: path, flags: O_RDONLY)
    fileBytes = try file.byteCount()
    self.file = file
  }

  private func damage(_ page: UInt64, _ reason: String) -> BackendError {
    let offset = page.multipliedReportingOverflow(by: UInt64(pageBytes)).partialValue
    return .corrupted(file: file.path, detail: "page \(page) at offset \(offset): \(reason)")
  }

  private func read(_ count: Int, at offset: Int) throws(BackendError) -> Bytes {
    var bytes = Bytes(repeating: 0, count: count)
    let done = try bytes.withUnsafeMutableBufferPointer { (buffer) throws(BackendError) in
      try file.read(into: UnsafeMutableRawBufferPointer(buffer), at: offset)
    }
    bytes.removeLast(count - done)
    return bytes
  }

  /// Of the two metas, at the beginning of the first two pages, the one with the later transaction counts.
  private mutating func readMetas() throws(BackendError) -> (free: Table, main: Table) {
    var newest: (transaction: UInt64, free: Table, main: Table)?
    for page in 0..<2 {
      let meta = try read(Self.headerBytes + 136, at: page * pageBytes)
      let found = meta.withUnsafeBytes { bytes -> (UInt64, Table, Table, Int, UInt64)? in
        guard bytes.count == Self.headerBytes + 136,
          bytes.littleEndian(UInt16.self, at: 10) & PageFlag.meta != 0,
          bytes.littleEndian(UInt32.self, at: 16) == Self.magic
        else { return nil }
        return (
          bytes.littleEndian(UInt64.self, at: 144), Table(bytes, at: 40), Table(bytes, at: 88),
          Int(bytes.littleEndian(UInt32.self, at: 40)), bytes.littleEndian(UInt64.self, at: 136)
        )
      }
      guard let (transaction, free, main, size, last) = found,
        Self.pageBytesRange.contains(size), size & (size - 1) == 0, last < .max
      else { throw damage(UInt64(page), "is no meta page") }
      if page == 0 { pageBytes = size }
      if newest.map({ $0.transaction < transaction }) ?? true {
        newest = (transaction, free, main)
        pageCount = last + 1
      }
    }
    guard let newest else { throw damage(0, "is no meta page") }
    guard pageCount <= UInt64(max(fileBytes, 1) / pageBytes) * 2 + 1_024 else {
      throw .corrupted(
        file: file.path,
        detail: "the file has \(fileBytes) bytes where \(pageCount) pages were written")
    }
    seen = Array(repeating: false, count: Int(pageCount))
    return (newest.free, newest.main)
  }

  private mutating func walk(_ table: Table, isOrdered: Bool) throws(BackendError) {
    guard table.root != Self.noPage else { return }
    var last: Bytes?
    try walkPage(table.root, depth: table.depth, isOrdered, &last)
  }

  /// - Parameter depth: 1 for leaves.
  private mutating func walkPage(
    _ id: UInt64, depth: Int, _ isOrdered: Bool, _ last: inout Bytes?
  ) throws(BackendError) {
    let page = try load(id, pages: 1)
    let flags = page.withUnsafeBytes { $0.littleEndian(UInt16.self, at: 10) }
    guard flags & (PageFlag.branch | PageFlag.leaf) == (depth > 1 ? PageFlag.branch : PageFlag.leaf)
    else { throw damage(id, "is not of the kind that its place asks for") }
    for slot in 0..<(try nodeCount(page, id)) {
      let node = try node(page, slot, id)
      guard depth == 1 else {
        try walkPage(node.child, depth: depth - 1, isOrdered, &last)
        continue
      }
      if isOrdered {
        guard last.map({ $0.precedes(node.key) }) ?? true else {
          throw damage(id, "keys are out of order")
        }
        last = node.key
      }
      if node.flags & NodeFlag.overflow != 0 {
        let first = node.value.withUnsafeBytes { $0.littleEndian(UInt64.self, at: 0) }
        try checkOverflow(first, byteCount: node.valueCount)
      } else if node.flags & NodeFlag.table != 0 {
        guard node.value.count == Self.tableBytes else { throw damage(id, "is no table's") }
        try walk(node.value.withUnsafeBytes { Table($0, at: 0) }, isOrdered: true)
      }
    }
  }

  /// Reads a page that nothing has referred to before.
  private mutating func load(_ id: UInt64, pages: UInt64) throws(BackendError) -> Bytes {
    guard id >= 2, id < pageCount, pages <= pageCount - id else {
      throw damage(id, "is referred to, but was never written")
    }
    for page in id..<id + pages {
      guard !seen[Int(page)] else { throw damage(page, "is referred to twice") }
      seen[Int(page)] = true
    }
    let offset = Int(id) * pageBytes
    guard offset + Int(pages) * pageBytes <= fileBytes else {
      throw damage(id, "the file ends before, with \(fileBytes) bytes")
    }
    let page = try read(pageBytes, at: offset)
    progress?(Int(pages) * pageBytes)
    let number = page.withUnsafeBytes { $0.count < 8 ? 0 : $0.littleEndian(UInt64.self, at: 0) }
    guard page.count == pageBytes, number == id else {
      throw damage(id, "carries another page's number")
    }
    return page
  }

  private mutating func checkOverflow(_ id: UInt64, byteCount: Int) throws(BackendError) {
    let pages = (Self.headerBytes + byteCount + pageBytes - 1) / pageBytes
    let first = try load(id, pages: UInt64(pages))
    let (flags, count) = first.withUnsafeBytes {
      ($0.littleEndian(UInt16.self, at: 10), $0.littleEndian(UInt32.self, at: 12))
    }
    guard flags & PageFlag.overflow != 0, Int(count) >= pages else {
      throw damage(id, "does not hold the long value that it should")
    }
  }

  private func nodeCount(_ page: Bytes, _ id: UInt64) throws(BackendError) -> Int {
    let (lower, upper) = page.withUnsafeBytes {
      (Int($0.littleEndian(UInt16.self, at: 12)), Int($0.littleEndian(UInt16.self, at: 14)))
    }
    guard lower >= Self.headerBytes, lower <= upper, upper <= pageBytes else {
      throw damage(id, "its header is wrong")
    }
    return (lower - Self.headerBytes) / 2
  }

  private struct Node {
    var flags: UInt16 = 0
    var key: Bytes = []
    /// What lies in the page: the value, or the number of its first page.
    var value: Bytes = []
    var valueCount = 0
    var child: UInt64 = 0
  }

  private func node(_ page: Bytes, _ slot: Int, _ id: UInt64) throws(BackendError) -> Node {
    let found = page.withUnsafeBytes { bytes -> Node? in
      let start = Int(bytes.littleEndian(UInt16.self, at: Self.headerBytes + 2 * slot))
      guard start >= Self.headerBytes, start + Self.nodeBytes <= bytes.count else { return nil }
      let low = UInt64(bytes.littleEndian(UInt32.self, at: start))
      let flags = bytes.littleEndian(UInt16.self, at: start + 4)
      let keyStart = start + Self.nodeBytes
      let keyEnd = keyStart + Int(bytes.littleEndian(UInt16.self, at: start + 6))
      guard keyEnd <= bytes.count else { return nil }
      let isBranch = bytes.littleEndian(UInt16.self, at: 10) & PageFlag.branch != 0
      if isBranch { return Node(child: low | UInt64(flags) << 32) }
      let inPage = flags & NodeFlag.overflow != 0 ? 8 : Int(low)
      guard keyEnd + inPage <= bytes.count else { return nil }
      return Node(
        flags: flags, key: Bytes(bytes[keyStart..<keyEnd]),
        value: Bytes(bytes[keyEnd..<keyEnd + inPage]), valueCount: Int(low))
    }
    guard let found else { throw damage(id, "entry \(slot) leaves the page") }
    return found
  }
}

extension Backend {
  /// Opens a store after a look at all its pages: for one that may be damaged, and for those who have the time.
  public static func openChecked(
    directory: String, progress: ReadProgress? = nil
  ) throws(BackendError) -> Backend {
    try checkPages(directory, progress)
    return try open(directory: directory)
  }

  /// The directory is locked meanwhile: pages that a member writes would look damaged.
  private static func checkPages(
    _ directory: String, _ progress: ReadProgress?
  ) throws(BackendError) {
    let owner = try DirectoryLock(directory: directory)
    defer { withExtendedLifetime(owner) {} }
    try PageCheck.run(path: directory + "/" + StoreFile.data, progress: progress)
  }
}
