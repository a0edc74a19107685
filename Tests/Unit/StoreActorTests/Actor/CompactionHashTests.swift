import ApusBase
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusStorage
@testable import StoreActor

/// What `HashKV` says about a compacted revision, as etcd's `TestCompactionHash` wants it.
struct CompactionHashTests {
  /// Puts and deletions over few keys, so that a compaction removes a lot.
  private func filledStore(_ count: Int = 5_000) throws -> StoreHarness {
    let harness = try StoreHarness(compactionBatch: 50)
    var random = SeededGenerator(seed: 5)
    for _ in 0..<count {
      let key = "k\(random.next() % 40)"
      if random.next() % 5 == 0 {
        try harness.apply(
          .deleteRange, Etcdserverpb_DeleteRangeRequest.with { $0.key = .init(key.utf8) })
      } else {
        try harness.put(key, "\(random.next())")
      }
    }
    harness.settle()
    harness.halfASecond()
    harness.forget()
    return harness
  }

  private func hash(_ harness: StoreHarness, _ revision: Int64, isComputed: Bool = false) throws
    -> KeyValueHash?
  {
    let id = harness.read(.hashKV(revision: revision, isComputed: isComputed))
    harness.settle()
    return try harness.message(Etcdserverpb_HashKVResponse.self, id).map {
      KeyValueHash(hash: $0.hash, revision: $0.hashRevision, compactRevision: $0.compactRevision)
    }
  }

  private func compact(_ harness: StoreHarness, at revision: Int64) throws {
    try harness.apply(
      .compaction, Etcdserverpb_CompactionRequest.with { $0.revision = revision })
  }

  private func finish(_ harness: StoreHarness) {
    while harness.record.compactionPauses > 0 {
      harness.endPauses()
      harness.settle()
    }
  }

  @Test func staysTheSameWhileACompactionRunsAndAfterwards() throws {
    let harness = try filledStore()
    for share in [3, 2] as [Int64] {
      let revision = harness.store.status.revision / share
      let before = try #require(try hash(harness, revision))
      // One asks just before, one just after the compaction begins.
      let early = harness.read(.hashKV(revision: revision))
      try compact(harness, at: revision)
      #expect(try hash(harness, revision) == before)
      #expect(
        try harness.message(Etcdserverpb_HashKVResponse.self, early)?.hash == before.hash)
      var looks = 0
      while harness.record.compactionPauses > 0 {
        harness.endPauses()
        harness.settle()
        #expect(try hash(harness, revision) == before)
        looks += 1
      }
      #expect(looks > 10)
      #expect(try hash(harness, revision) == before)
      #expect(harness.store.status.compactionHashes.last == before)
      let computed = try hash(harness, revision, isComputed: true)
      #expect(computed?.compactRevision == revision)
    }
  }

  @Test func survivesACrashAtAnyMoment() throws {
    let harness = try filledStore()
    let revision = harness.store.status.revision / 2
    let expected = try #require(try hash(harness, revision))
    try compact(harness, at: revision)
    harness.step()
    var crashes = 0
    repeat {
      // What is written at this moment.
      harness.halfASecond()
      let restarted = try StoreHarness(after: harness, compactionBatch: 50)
      #expect(try hash(restarted, revision) == expected)
      finish(restarted)
      #expect(restarted.store.status.compactionHashes == [expected])
      #expect(try hash(restarted, revision) == expected)
      crashes += 1
      harness.endPauses()
      harness.settle()
    } while harness.record.compactionPauses > 0
    #expect(crashes > 10)
  }

  @Test func aCompactionThatOvertakesAnotherHasNone() throws {
    let harness = try filledStore()
    let revision = harness.store.status.revision
    try compact(harness, at: revision / 2)
    harness.settle()
    try compact(harness, at: revision - 5)
    harness.settle()
    finish(harness)
    #expect(harness.store.status.compactionHashes.map(\.revision) == [revision / 2])
    #expect(try hash(harness, revision - 5)?.compactRevision == revision - 5)
    let restarted = try StoreHarness(after: harness)
    #expect(try hash(restarted, revision - 5) == hash(harness, revision - 5))
  }

  /// Members are at different points of their compactions: their stores count as equal all the same.
  @Test func isNoPartOfTheHashOfTheWholeStore() throws {
    let harness = try StoreHarness()
    let before = try harness.backend.hashBackend()
    var batch = WriteBatch()
    batch.put(
      .meta, BackendKey.compactionHash, CompactionHashRecord(revision: 5, previous: -1).encoded)
    _ = try harness.backend.commit(batch, consistentIndex: 1, term: 1)
    #expect(try harness.backend.hashBackend() == before)
  }
}
