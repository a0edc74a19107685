import ApusBase
import ApusTestSupport
import Testing

@testable import ApusStorage
@testable import StoreActor

@Suite struct InterruptedCompactionTests {
  @Test func itsRecordsAreRemovedWithoutAMember() throws {
    let scratch = try ScratchDirectory()
    let backend = try Backend.create(
      directory: scratch.file("store"), options: StoreHarness.options)
    var batch = WriteBatch()
    for main in Int64(2)...5 {
      let record = StoredKeyValue.encode(key: [1], modRevision: main, value: [UInt8(main)])
      batch.putRecord(Revision(main: main), isTombstone: false, record)
    }
    batch.put(.meta, BackendKey.scheduledCompactRevision, RevisionKey.bytes(Revision(main: 4)))
    try backend.commit(batch, consistentIndex: 7, term: 1)
    try StoreLoader.finishCompaction(of: backend) { fatalError("\($0)") }
    let kv = try StoreLoader.keyValues(backend: backend) { fatalError("\($0)") }
    var recordCount = 0
    try backend.makeReadView().scan(.key) { _, _ in
      recordCount += 1
      return true
    }
    #expect(recordCount == 2)
    #expect(kv.finishedCompactRevision == 4 && backend.progress == (7, 1))
  }
}
