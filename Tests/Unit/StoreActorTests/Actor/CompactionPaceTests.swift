import ApusBase
import ApusStorage
import ApusTestSupport
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// What a compaction does to the file, and whom it makes wait.
struct CompactionPaceTests {
  /// 400 keys of 1 KB, each changed about 20 times in random order, as months of use leave them.
  private func agedStore(pause: Duration? = .milliseconds(10)) throws -> (
    StoreHarness, revision: Int64
  ) {
    let harness = try StoreHarness(compactionBatch: 100, compactionPause: pause)
    var random = SeededGenerator(seed: 17)
    let value = String(repeating: "v", count: 1_000)
    for round in 0..<80 {
      let keys = Set((0..<100).map { _ in "k\(random.next() % 400)" }).sorted()
      try harness.apply(.txn, Etcdserverpb_TxnRequest.when(then: keys.map { .put($0, value) }))
      if round % 10 == 0 { harness.halfASecond() }
    }
    harness.halfASecond()
    harness.forget()
    return (harness, harness.store.status.revision)
  }

  private func compact(_ harness: StoreHarness, at revision: Int64, physical: Bool) throws -> UInt64
  {
    try harness.apply(
      .compaction,
      Etcdserverpb_CompactionRequest.with {
        $0.revision = revision
        $0.physical = physical
      })
  }

  @Test func theFileDoesNotGrow() throws {
    let (harness, revision) = try agedStore()
    let before = harness.backend.sizeBytes
    let id = try compact(harness, at: revision, physical: true)
    harness.settle()
    #expect(harness.reply(to: id) != nil)
    // Nothing is free when the first records go: their pages are copied to the end of the file.
    #expect(harness.backend.sizeBytes <= before + before / 10)
    #expect(harness.backend.sizeInUseBytes < before / 8)
  }

  @Test func recordsAreRemovedInTransactionsOfBoundedSize() throws {
    let (harness, revision) = try agedStore()
    _ = try compact(harness, at: revision, physical: false)
    harness.settle()
    var pauses = 0
    var left = harness.backend.sizeInUseBytes
    while harness.record.compactionPauses > 0 {
      pauses += 1
      harness.endPauses()
      harness.settle()
      // Three batches of 100 records of 1 KB, and as many that were removed during the commit before.
      #expect(left - harness.backend.sizeInUseBytes < 3 << 20)
      left = harness.backend.sizeInUseBytes
    }
    #expect(pauses >= 60)
    #expect(harness.store.status.compactRevision == revision)
  }

  @Test func byDefaultItYieldsToRequestsAndNeverSleeps() throws {
    let (harness, revision) = try agedStore(pause: nil)
    let before = harness.backend.sizeInUseBytes
    _ = try compact(harness, at: revision, physical: false)
    harness.step()
    let put = try harness.put("other")
    harness.step()
    #expect(harness.reply(to: put) != nil && harness.store.status.space.isCompacting)
    harness.settle()
    #expect(harness.record.compactionPauses == 0 && harness.backend.sizeInUseBytes < before / 8)
  }

  @Test func whoeverWaitsForTheEndHasNoTimeLimit() throws {
    let (harness, revision) = try agedStore()
    let id = try compact(harness, at: revision, physical: true)
    harness.step()
    #expect(harness.record.deferred == [id])
    #expect(harness.reply(to: id) == nil)
    harness.settle()
    #expect(harness.reply(to: id) != nil)
    #expect(harness.record.compactionPauses == 0)
  }

  /// The store is never idle, so its jobs get one round per batch of writes.
  @Test func aCompactionEndsBeforeAsMuchHistoryIsWrittenAgain() throws {
    let harness = try StoreHarness(compactionPause: nil)
    func writeBatches() throws {
      for _ in 0..<5 {
        for key in 0..<2_000 { try harness.put("k\(key % 100)") }
        harness.step()
        while harness.backendExecutor.step() {}
      }
    }
    try writeBatches()
    let request = Etcdserverpb_CompactionRequest.with {
      ($0.revision, $0.physical) = (harness.store.status.revision, true)
    }
    let id = try harness.apply(.compaction, request)
    harness.step()
    try writeBatches()
    harness.step()
    #expect(request.revision == 10_001)
    #expect(try harness.message(Etcdserverpb_CompactionResponse.self, id) != nil)
  }
}
