import ApusBase
import ApusScheduling
import EtcdAPI
import Foundation
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// Large values for `prev_kv` are read after the write, when there is memory for them.
struct PreviousValueTests {
  private let harness: StoreHarness

  init() throws {
    harness = try StoreHarness(compactionPause: nil)
    try harness.fill("k", 3, value: String(repeating: "v", count: 70_000))
  }

  private func delete(upTo end: String) -> Etcdserverpb_DeleteRangeRequest {
    .with { ($0.key, $0.rangeEnd, $0.prevKv) = (Data("k".utf8), Data(end.utf8), true) }
  }

  @Test func theyOutlastLaterWritesAndACompaction() throws {
    var request = Etcdserverpb_PutRequest.with("k10000", "new")
    request.prevKv = true
    let ids = [
      try harness.apply(.put, request), try harness.apply(.deleteRange, delete(upTo: "l")),
    ]
    try harness.apply(.compaction, Etcdserverpb_CompactionRequest.with { $0.revision = 4 })
    harness.settle()
    #expect(harness.record.deferred == ids)
    let put = try #require(try harness.message(Etcdserverpb_PutResponse.self, ids[0]))
    #expect(put.header.revision == 3 && put.prevKv.value.count == 70_000)
    let deleted = try #require(try harness.message(Etcdserverpb_DeleteRangeResponse.self, ids[1]))
    #expect(deleted.deleted == 3 && deleted.prevKvs.map(\.value.count) == [3, 70_000, 70_000])
  }

  @Test func theyAreReturnedEvenIfTheyExceedTheBudget() throws {
    let harness = try StoreHarness(memory: MemoryBudget(bytes: 200_000))
    try harness.fill("k", 10, value: String(repeating: "v", count: 70_000))
    let id = try harness.apply(.deleteRange, delete(upTo: "l"))
    harness.settle()
    #expect(try harness.message(Etcdserverpb_DeleteRangeResponse.self, id)?.prevKvs.count == 10)
  }

  @Test func aDamagedValueFailsTheResponseButNotTheWrite() throws {
    try harness.fill("small", 1, value: "precious")
    harness.halfASecond()
    let tree = URL(fileURLWithPath: harness.backend.directory + "/store.lmdb")
    let place = try #require(Data(contentsOf: tree).range(of: Data("precious".utf8)))
    let file = try FileHandle(forWritingTo: tree)
    try file.seek(toOffset: UInt64(place.lowerBound))
    try file.write(contentsOf: Data("?".utf8))

    let request = Etcdserverpb_PutRequest.with("small10000", "new", prevKv: true)
    let ids = [try harness.apply(.put, request), try harness.apply(.put, request)]
    harness.settle()
    #expect(harness.failure(ids[0]) == EtcdError(KVError.damagedValue))
    let next = try harness.message(Etcdserverpb_PutResponse.self, ids[1])
    #expect(next?.prevKv.value == Data("new".utf8))
  }

  @Test func overlappingDeletesReturnEachKeyOnce() throws {
    let deletes = ["k10001", "l"].map { end in
      Etcdserverpb_RequestOp.with { $0.requestDeleteRange = delete(upTo: end) }
    }
    let id = try harness.apply(.txn, Etcdserverpb_TxnRequest.when(then: deletes))
    harness.settle()
    let responses = try harness.message(Etcdserverpb_TxnResponse.self, id)?.responses
    #expect(responses?.map(\.responseDeleteRange.prevKvs.count) == [1, 2])
  }

  /// etcd lets a range without an end overlap a put.
  @Test func aDeleteReturnsAKeyThatItsTransactionHasCreated() throws {
    let operations: [Etcdserverpb_RequestOp] = [
      .put("k2"), .with { $0.requestDeleteRange = delete(upTo: "\0") },
    ]
    let id = try harness.apply(.txn, Etcdserverpb_TxnRequest.when(then: operations))
    harness.settle()
    let responses = try harness.message(Etcdserverpb_TxnResponse.self, id)?.responses
    #expect(responses?.last?.responseDeleteRange.prevKvs.count == 4)
  }
}
