import ApusBase
import ApusTestSupport
import Foundation
import Testing

@testable import ApusStorage

private let pageBytes = 4_096

extension Bytes {
  fileprivate func number(_ type: (some FixedWidthInteger).Type, at offset: Int) -> Int {
    self[offset..<offset + type.bitWidth / 8].reversed().reduce(0) { $0 << 8 | Int($1) }
  }

  fileprivate mutating func set(_ value: some FixedWidthInteger, at offset: Int) {
    let bytes = Swift.withUnsafeBytes(of: value.littleEndian) { Bytes($0) }
    replaceSubrange(offset..<offset + bytes.count, with: bytes)
  }
}

/// One field of an LMDB file at a time gets a wrong value, which the check at the start must name.
@Suite struct LMDBDamageTests {
  private let scratch: ScratchDirectory
  private let good: Bytes

  /// The keys have a branch above their leaves, a lease has overflow pages, and some pages are free.
  init() throws {
    scratch = try ScratchDirectory()
    let backend = try Backend.create(
      directory: scratch.file("store"), options: BackendOptions(mapBytes: 1 << 26, noSync: true))
    var batch = recordBatch(first: 2, count: 200, byteCount: 60)
    batch.put(.lease, [1, 2], Bytes(repeating: 1, count: 9_000))
    try backend.commit(batch, consistentIndex: 1, term: 1)
    try backend.commit(WriteBatch(), consistentIndex: 2, term: 1)
    good = try TestFile.read(scratch.file("store/store.lmdb"))
  }

  private var meta: Int { good[144] > good[pageBytes + 144] ? 0 : pageBytes }
  private var branch: Int { get throws { try root(of: table("key")) } }
  private var leaf: Int {
    get throws { try good.number(UInt32.self, at: node(0, of: branch)) * pageBytes }
  }

  private func root(of table: Int) -> Int { good.number(UInt64.self, at: table + 40) * pageBytes }

  private func node(_ slot: Int, of page: Int) -> Int {
    page + good.number(UInt16.self, at: page + 16 + 2 * slot)
  }

  /// Where the directory describes this table.
  private func table(_ name: String) throws -> Int {
    let keys = (0..<BackendBucket.allCases.count).map { node($0, of: root(of: meta + 88)) + 8 }
    let key = keys.first { good[$0...].starts(with: name.utf8) }
    return try #require(key) + name.count
  }

  private func finding(in bytes: Bytes) throws -> String {
    let path = scratch.file("damaged")
    try TestFile.write(bytes, path)
    do { try TableWalk.check(path: path) } catch { return error.isDamage ? "\(error)" : "" }
    return ""
  }

  private func expect(
    _ text: String, _ value: some FixedWidthInteger, at offset: Int,
    sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    var bytes = good
    bytes.set(value, at: offset)
    let found = try finding(in: bytes)
    #expect(found.contains(text), sourceLocation: sourceLocation)
  }

  @Test func theIntactFilePasses() throws {
    try TableWalk.check(path: scratch.file("store/store.lmdb"))
  }

  @Test func metaPages() throws {
    let invalid = "page 0 at offset 0: the meta page is invalid"
    try expect(invalid, UInt16(2), at: 10)  // kind
    try expect(invalid, UInt32(0), at: 16)  // magic number
    try expect(invalid, UInt32(2), at: 20)  // version
    for size: UInt32 in [256, 3_072] { try expect(invalid, size, at: 40) }
    try expect(invalid, UInt8(0), at: 44)  // flags of the free list
    try expect(invalid, UInt16(4), at: 92)  // flags of the directory
    for depth: UInt16 in [0, 33] { try expect(invalid, depth, at: 94) }
    for lastPage: UInt64 in [0, 1 << 50] { try expect(invalid, lastPage, at: 136) }
    try expect(invalid, UInt64(1 << 62), at: 144)  // transaction
    try expect("the meta page counts", UInt64(1 << 30), at: meta + 136)
  }

  @Test func theDirectoryOfTables() throws {
    let lease = try table("lease")
    try expect("invalid entry", UInt16(4), at: lease + 4)  // flags
    try expect("invalid entry", UInt32(49), at: lease - 13)  // length
  }

  @Test func pageHeaders() throws {
    let leaf = try leaf
    let lower = good.number(UInt16.self, at: leaf + 12)
    let upper = good.number(UInt16.self, at: leaf + 14)
    try expect("the number of another page", UInt64(999), at: leaf)
    try expect("not of the expected kind", UInt16(1), at: leaf + 10)
    for wrong in [16, lower - 1, upper + 2] {
      try expect("its header is invalid", UInt16(wrong), at: leaf + 12)
    }
    try expect("its header is invalid", UInt16(pageBytes + 2), at: leaf + 14)
    try expect("lies outside the page", UInt16(upper + 2), at: leaf + 14)
    try expect("do not add up", UInt16(lower - 2), at: leaf + 12)
  }

  @Test func entries() throws {
    let leaf = try leaf
    let first = node(0, of: leaf)
    try expect("lies outside the page", UInt16(pageBytes - 2), at: leaf + 16)
    try expect("lies outside the page", UInt32(5_000), at: first)
    try expect("invalid flags", UInt16(4), at: first + 4)
    try expect("out of order", UInt16(first - leaf), at: leaf + 18)
  }

  @Test func references() throws {
    let (second, leafID) = try (node(1, of: branch), UInt32(leaf / pageBytes))
    for page: UInt32 in [1, 1 << 30] { try expect("never written", page, at: second) }
    try expect("referred to twice", leafID, at: second)

    let value = try node(0, of: root(of: table("lease"))) + 10
    let overflow = good.number(UInt64.self, at: value) * pageBytes
    try expect("never written", UInt64(1 << 30), at: value)
    try expect("the number of another page", UInt64(999), at: overflow)
    try expect("shorter than its value", UInt32(2), at: overflow + 12)

    let free = node(0, of: root(of: meta + 40)) + 16
    try expect("free list is invalid", UInt64(999), at: free)
    try expect("referred to twice", leafID, at: free + 8)
  }

  @Test func aScanThatToleratesNoLossEndsAtADamagedFreeList() throws {
    var bytes = good
    bytes.set(UInt64(999), at: node(0, of: root(of: meta + 40)) + 16)
    try TestFile.write(bytes, scratch.file("store/store.lmdb"))
    let records = try ReadableRecords(directory: scratch.file("store"))
    let stop = BackendError.corrupted(file: "", detail: "a loss")
    #expect(throws: stop) {
      try records.scan([.lease], lost: { (_) throws(BackendError) in throw stop }, { _, _, _ in })
    }
  }

  @Test func aFileThatIsCutShort() throws {
    for count in [100, pageBytes + 200, 3 * pageBytes] {
      let path = scratch.file("damaged")
      try TestFile.write(Bytes(good.prefix(count)), path)
      let error = #expect(throws: BackendError.self) { try TableWalk.check(path: path) }
      if case .cutShort? = error { continue }
      Issue.record("\(count) bytes: \(String(describing: error))")
    }
  }
}

/// The same for a bbolt file, whose pages have no checksums.
@Suite struct BoltDamageTests {
  private let scratch: ScratchDirectory
  private let good: Bytes

  /// The keys have a branch above their leaves, which begin at page 2. All other buckets are inline.
  init() throws {
    scratch = try ScratchDirectory()
    let backend = try Backend.create(
      directory: scratch.file("store"), options: BackendOptions(mapBytes: 1 << 26, noSync: true))
    var batch = WriteBatch()
    batch.put(.alarm, [1], [])
    for main: Int64 in 2...9 {
      let value = Bytes(repeating: UInt8(main), count: 1_500)
      let record = StoredKeyValue.encode(key: [1], modRevision: main, value: value)
      batch.putRecord(Revision(main: main), isTombstone: false, record)
    }
    try backend.commit(batch, consistentIndex: 1, term: 1)
    _ = try SnapshotFile.export(from: backend.makeReadView(), to: scratch.file("good"))
    good = try TestFile.read(scratch.file("good"))
  }

  private let leaf = 2 * pageBytes
  private var branch: Int {
    get throws {
      try #require(stride(from: leaf, to: good.count, by: pageBytes).first { good[$0 + 8] == 1 })
    }
  }

  /// Changes both meta pages, and gives them the right checksum.
  private func setInMetas(_ value: some FixedWidthInteger, at offset: Int, of bytes: inout Bytes) {
    for start in [16, pageBytes + 16] {
      bytes.set(value, at: start + offset)
      let checksum = bytes[start..<start + 56].withUnsafeBytes { BoltFormat.fnv1a64($0) }
      bytes.set(checksum, at: start + 56)
    }
  }

  private func problem(of bytes: Bytes) throws -> BoltProblem? {
    try TestFile.write(bytes, scratch.file("damaged"))
    do {
      let reader = try BoltReader(path: scratch.file("damaged"))
      for (_, bucket) in try reader.buckets(in: reader.root) {
        try reader.scan(bucket) { _, _ in true }
      }
      return nil
    } catch BackendError.badSnapshot(_, let problem) {
      return problem
    }
  }

  private func problem(withMetas value: some FixedWidthInteger, at offset: Int) throws
    -> BoltProblem?
  {
    var bytes = good
    setInMetas(value, at: offset, of: &bytes)
    return try problem(of: bytes)
  }

  private func expect(
    _ text: String, _ value: some FixedWidthInteger, at offset: Int,
    sourceLocation: SourceLocation = #_sourceLocation
  ) throws {
    var bytes = good
    bytes.set(value, at: offset)
    let found = try problem(of: bytes)?.description ?? ""
    #expect(found.contains(text), sourceLocation: sourceLocation)
  }

  @Test func metaPagesWithTheRightChecksum() throws {
    #expect(try problem(of: good) == nil)
    // The magic number, the version and two page sizes.
    let fields: [(offset: Int, value: UInt32)] = [(0, 1), (4, 1), (8, 128), (8, 3_072)]
    for (offset, value) in fields {
      #expect(try problem(withMetas: value, at: offset) == .noValidMeta)
    }
    for root: UInt64 in [1, 999] {
      let expected = BoltProblem.badPage(id: root, reason: "the root is outside the file")
      #expect(try problem(withMetas: root, at: 16) == expected)
    }
    let endless = BoltProblem.truncated(expectedBytes: .max, actualBytes: UInt64(good.count))
    #expect(try problem(withMetas: UInt64(1 << 52), at: 40) == endless)
  }

  @Test func leaves() throws {
    try expect("the ID of another page", UInt64(3), at: leaf)
    try expect("neither branch nor leaf", UInt16(4), at: leaf + 8)
    try expect("too many elements", UInt16(999), at: leaf + 10)
    try expect("extends beyond the file", UInt32(999), at: leaf + 12)
    try expect("extends beyond the page", UInt32(99_999), at: leaf + 28)
  }

  @Test func branches() throws {
    let branch = try branch
    try expect("empty branch", UInt16(0), at: branch + 10)
    for child: UInt64 in [1, 999] { try expect("outside the file", child, at: branch + 40) }
    try expect("out of order", UInt64(2), at: branch + 40)
  }

  @Test func anInlineBucket() throws {
    let alarm = good.number(UInt64.self, at: 32) * pageBytes + 16
    let page = alarm + good.number(UInt32.self, at: alarm + 4) + "alarm".count + 16
    try expect("no header", UInt32(8), at: alarm + 12)
    try expect("shorter than its header", UInt32(20), at: alarm + 12)
    try expect("inline page is a branch", UInt16(1), at: page + 8)
  }

  /// A record can refer only to the first 4 GiB of a file.
  @Test func valuesAtTheEndOfAHugeSnapshotAreCopied() throws {
    let (path, far) = (scratch.file("huge"), UInt64(1 << 20))
    var (bytes, moved) = (good, Bytes(good[leaf...]))
    bytes.set(far, at: try branch + 24)
    setInMetas(far + UInt64(moved.count / pageBytes), at: 40, of: &bytes)
    moved.set(far, at: 0)
    try TestFile.write(bytes, path)
    let file = try FileHandle(forWritingTo: URL(fileURLWithPath: path))
    try file.seek(toOffset: far * UInt64(pageBytes))
    try file.write(contentsOf: Data(moved))
    try file.close()

    _ = try Backend.importSnapshot(
      path: path, into: scratch.file("copy"), options: testOptions, keepsFile: true)
    let records = try ["store", "copy"].map { name in
      try contents(Backend.open(directory: scratch.file(name), options: testOptions))
        .filter { $0.bucket == .key }
    }
    #expect(records[0] == records[1])
  }
}
