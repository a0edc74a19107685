import ApusBase
import ApusTestSupport
import Testing

@testable import ApusStorage

@Suite struct SnapshotStatusTests {
  private let scratch: ScratchDirectory

  init() throws { scratch = try ScratchDirectory() }

  private func put(_ main: Int64, _ key: String, into batch: inout WriteBatch) {
    batch.putRecord(
      Revision(main: main), isTombstone: false,
      StoredKeyValue.encode(key: Bytes(text: key), modRevision: main))
  }

  /// Live keys are counted, as since etcd 3.6, and the hash covers all buckets.
  @Test func whatIsTold() throws {
    let backend = try Backend.create(directory: scratch.file("store"), options: testOptions)
    var batch = WriteBatch()
    put(2, "a", into: &batch)
    put(3, "b", into: &batch)
    put(4, "b", into: &batch)
    batch.putRecord(
      Revision(main: 5), isTombstone: true, StoredKeyValue.encodeTombstone(key: Bytes(text: "a")))
    // What a restore with `--bump-revision` leaves.
    batch.putRecord(Revision(main: 900), isTombstone: false, [])
    batch.put(.meta, BackendKey.storageVersion, Bytes(text: "3.7.0"))
    try backend.commit(batch, consistentIndex: 7, term: 2)
    let path = scratch.file("file.db")
    let size = try SnapshotFile.export(from: try backend.makeReadView(), to: path)
    let status = try SnapshotStatus(path: path)
    #expect(status.keyCount == 2)
    #expect(status.revision == 900)
    #expect(status.storageVersion == "3.7.0")
    #expect(status.byteCount == size)
    let entries = try contents(backend)
    let all = BackendBucket.allCases.flatMap { bucket in
      bucket.nameBytes + entries.filter { $0.bucket == bucket }.flatMap { $0.key + $0.value }
    }
    #expect(status.hash == CRC32C.extend(0, all))
  }

  @Test func aRecordThatIsNoneFails() throws {
    let backend = try Backend.create(directory: scratch.file("store"), options: testOptions)
    var batch = WriteBatch()
    batch.putRecord(Revision(main: 2), isTombstone: false, [0x0a, 9])
    try backend.commit(batch, consistentIndex: 1, term: 1)
    let path = scratch.file("file.db")
    _ = try SnapshotFile.export(from: try backend.makeReadView(), to: path)
    #expect(throws: BackendError.self) { try SnapshotStatus(path: path) }
  }
}
