import ApusBase
import ApusTestSupport
import Glibc
import Testing

@testable import ApusStorage

@Suite struct GrowingSnapshotTests {
  private let scratch: ScratchDirectory
  private let backend: Backend
  private let path: String
  private var revision: Int64 = 1

  init() throws {
    scratch = try ScratchDirectory()
    backend = try Backend.create(
      directory: scratch.file("store"), options: BackendOptions(noSync: true))
    path = scratch.file("db")
  }

  private mutating func commit(
    values: [Int] = [], _ change: (inout WriteBatch) -> Void = { _ in }
  ) throws -> SnapshotSource {
    var batch = WriteBatch()
    for size in values {
      revision += 1
      let record = StoredKeyValue.encodeTombstone(key: Bytes(repeating: 7, count: size))
      batch.putRecord(Revision(main: revision), isTombstone: true, record)
    }
    change(&batch)
    try backend.commit(batch, consistentIndex: backend.progress.consistentIndex + 1, term: 2)
    return try backend.makeSnapshotSource(SnapshotOverrides())
  }

  /// Returns by how much the file has grown.
  @discardableResult
  private func append(_ source: SnapshotSource, to file: inout GrowingSnapshot) throws -> Int {
    let before = file.byteCount
    try file.append(source, to: File(path, O_WRONLY))
    return file.byteCount - before
  }

  @Test mutating func theEstimateOfARewriteCountsPaddingButNoRemovedRecords() throws {
    let record = StoredKeyValue.encode(key: [1], value: Bytes(repeating: 7, count: 2_100))
    let source = try commit { batch in
      for main in 2..<Int64(1_002) {
        batch.putRecord(Revision(main: main), isTombstone: false, record)
      }
    }
    let full = backend.sizeInUseBytes
    // A compaction runs while the pinned store is being written.
    _ = try commit { batch in
      for main in 2..<Int64(502) { batch.removeRecord(Revision(main: main)) }
    }
    let file = try GrowingSnapshot(source, at: path)
    #expect(file.byteCount > full + full / 16)
    let actual = try GrowingSnapshot(commit(), at: scratch.file("new")).byteCount
    #expect(abs(file.bytesAfterRewrite(ofStoreWith: backend.sizeInUseBytes) - actual) < actual / 32)
  }

  @Test(arguments: 1...2) mutating func everyVersionEqualsANewExport(seed: Int) throws {
    var generator = SeededGenerator(seed: UInt64(seed))
    var file = try GrowingSnapshot(commit(), at: path)
    for count in [1, 0, 3, 200, 0, 1, 300, 20] {
      let (before, status) = (try WholeFile.read(path), try SnapshotStatus(path: path))
      let sizes = (0..<count).map { _ in Int.random(in: 1...4_000, using: &generator) }
      let source = try commit(values: sizes) { batch in
        for id in 0..<count { batch.put(.lease, UInt64(id).bigEndianBytes, [UInt8(count & 255)]) }
      }
      try append(source, to: &file)
      _ = try SnapshotFile.export(from: backend.makeReadView(), to: scratch.file("new"))
      #expect(try SnapshotStatus(path: path).hash == SnapshotStatus(path: scratch.file("new")).hash)
      // A copy that has read the meta pages before this update, or a crash before they are written.
      try TestFile.write(
        Bytes(before[..<8_192] + WholeFile.read(path)[8_192...]), scratch.file("copy"))
      #expect(try SnapshotStatus(path: scratch.file("copy")) == status)
    }
  }

  @Test mutating func anUpdateCostsWhatHasChanged() throws {
    let first = try commit(values: Array(repeating: 2_100, count: 500)) { batch in
      for id: UInt64 in 0..<20_000 { batch.put(.lease, id.bigEndianBytes, id.bigEndianBytes) }
    }
    var file = try GrowingSnapshot(first, at: path)
    #expect(file.byteCount < (500 * 2_140 + 20_000 * 32) * 6 / 5)
    let idle = try commit()
    #expect(try append(idle, to: &file) == 4_096)
    let revoked = try commit { $0.delete(.lease, UInt64(1).bigEndianBytes) }
    #expect(try append(revoked, to: &file) <= 16 * 4_096)
  }

  @Test(arguments: ["a", "b"])
  mutating func anUnfinishedCompactionIsNotLeftToEtcdForARecreatedKey(written: String) throws {
    let (old, new) = (Bytes("a".utf8), Bytes(written.utf8))
    let first = try commit {
      $0.putRecord(Revision(main: 2), isTombstone: false, StoredKeyValue.encode(key: old))
    }
    var file = try GrowingSnapshot(first, at: path)
    let source = try commit {
      $0.putRecord(Revision(main: 3), isTombstone: true, StoredKeyValue.encodeTombstone(key: old))
      $0.putRecord(Revision(main: 3, sub: 1), isTombstone: false, StoredKeyValue.encode(key: new))
      $0.put(.meta, BackendKey.scheduledCompactRevision, RevisionKey.bytes(Revision(main: 3)))
    }
    #expect(try file.survivesCompaction(of: source) == (old != new))
    file = try GrowingSnapshot(source, at: path)
    var records: [Bytes] = []
    _ = try SnapshotFile.read(path, overrides: SnapshotOverrides()) {
      (bucket, key, _, _) throws(BackendError) in if bucket == .key { records.append(Bytes(key)) }
    }
    #expect(records.count == (old == new ? 1 : 3))
    #expect(records.last == RevisionKey.bytes(Revision(main: 3, sub: 1)))
  }

  @Test mutating func aCompactionIsLeftToEtcdUnlessItHasPassedTheFile() throws {
    var file = try GrowingSnapshot(commit(values: [5, 5]), at: path)
    let source = try commit(values: [5]) { batch in
      for key in [BackendKey.scheduledCompactRevision, BackendKey.finishedCompactRevision] {
        batch.put(.meta, key, RevisionKey.bytes(Revision(main: 3)))
      }
    }
    #expect(file.isContinued(by: source, removedThrough: 3))
    #expect(!file.isContinued(by: source, removedThrough: 4))
    try append(source, to: &file)
    var keys: [Bytes] = []
    let contents = try SnapshotFile.read(path, overrides: SnapshotOverrides()) {
      (_, key, _, _) throws(BackendError) in keys.append(Bytes(key))
    }
    #expect(contents.compactRevision == 3 && !keys.contains(BackendKey.finishedCompactRevision))
  }

  @Test mutating func aFlippedBitIsFound() throws {
    _ = try GrowingSnapshot(commit(values: [3_000]), at: path)
    #expect(try BoltReader(path: path).verifyChecksum())
    var bytes = try WholeFile.read(path)
    bytes[10_000] ^= 1
    try TestFile.write(bytes, path)
    let reader = try BoltReader(path: path)
    #expect(throws: BackendError.self) { _ = try reader.verifyChecksum() }
  }
}
