import ApusActors
import ApusBase
import EtcdAPI
import Foundation
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// A cold store, whose reader runs only when the test lets it.
struct ReaderTests {
  /// 400 keys in the files, of which one is replaced in the write buffer.
  private func filled(isCold: Bool = true) throws -> StoreHarness {
    let harness = try StoreHarness(compactionPause: nil, isCold: isCold)
    try harness.fill("k", 400, value: String(repeating: "v", count: 600))
    harness.halfASecond()
    try harness.put("k10005", "buffered")
    harness.settle()
    return harness
  }

  private func range(
    _ key: String, _ end: String, _ change: (inout Etcdserverpb_RangeRequest) -> Void = { _ in }
  ) -> RangeOperation {
    RangeOperation(Etcdserverpb_RangeRequest.with(key, end, change))
  }

  private func bytes(_ harness: StoreHarness, _ id: UInt64) -> Bytes? {
    guard let reply = harness.reply(to: id), case .message(let first) = reply.outcome else {
      return nil
    }
    return first + reply.rest.flatMap(\.self)
  }

  @Test func aHangingReaderDelaysNoWriteAndChangesNoResponse() throws {
    let (cold, warm) = (try filled(), try filled(isCold: false))
    let requests: [StoreRead.Kind] = [
      .range(range("k10001", "")), .range(range("k", "k10100"), takesPieces: true),
      .range(range("k", "l")), .range(range("k", "l") { $0.sortOrder = .descend }),
      .range(range("k", "l") { ($0.revision, $0.limit) = (4, 20) }),
      .txn(Txn(.when(then: [.range("k", to: "l"), .range("k", to: "k10009")]))),
    ]
    for request in requests {
      let (read, put) = (cold.read(request), try cold.put("k10002"))
      let (expected, _) = (warm.read(request), try warm.put("k10002"))
      cold.settleWithoutReaders()
      #expect(cold.reply(to: put) != nil && cold.reply(to: read) == nil, "\(request)")
      for harness in [cold, warm] { harness.settle() }
      #expect(bytes(cold, read) != nil && bytes(cold, read) == bytes(warm, expected), "\(request)")
    }
  }

  @Test func recordsStayReadableThroughACompactionAndADefragmentation() throws {
    let harness = try StoreHarness(compactionPause: nil, isCold: true)
    try harness.fill("k", 50, value: String(repeating: "v", count: 600))
    harness.halfASecond()
    let read = harness.read(.range(range("k", "l")))
    harness.store.inbox.send(.filesReadAhead)
    for number in 0..<50 { try harness.put("k\(10000 + number)") }
    try harness.apply(.compaction, Etcdserverpb_CompactionRequest.with { $0.revision = 52 })
    let defragment = harness.nextID()
    harness.store.inbox.send(.defragment(id: defragment))
    repeat { harness.settleWithoutReaders() } while !harness.endRests().isEmpty
    #expect(bytes(harness, defragment) != nil && harness.reply(to: read) == nil)
    harness.settle()
    let rows = try harness.message(Etcdserverpb_RangeResponse.self, read)?.kvs
    #expect(rows?.map(\.value.count) == Array(repeating: 600, count: 50))
  }

  @Test func aCompactionFailsNoTransactionThatWaitsForAReader() throws {
    let harness = try filled()
    let read = harness.read(.txn(Txn(.when(then: [.range("k", to: "k10009")]))))
    try harness.put("other")
    try harness.apply(.compaction, Etcdserverpb_CompactionRequest.with { $0.revision = 7 })
    harness.settle()
    let response = try harness.message(Etcdserverpb_TxnResponse.self, read)
    #expect(response?.header.revision == 7 && response?.responses[0].responseRange.kvs.count == 9)
  }

  @Test func aCancelledReadGetsNoResponse() throws {
    let harness = try filled()
    for end in ["k10009", "l"] {
      let read = harness.read(.range(range("k", end)))
      harness.settleWithoutReaders()
      harness.store.inbox.send(.endRead(id: read))
      harness.settle()
      #expect(harness.reply(to: read) == nil)
    }
  }

  @Test func theHistoryIsLoadedForHashesAndWatchers() throws {
    let harness = try filled()
    let hash = harness.read(.hashKV(revision: 0))
    let all = WatchCreate(key: [0], rangeEnd: [0], startRevision: 1, prevKV: true)
    harness.store.inbox.send(.watch([.open(1), .create(1, all)]))
    harness.settleWithoutReaders()
    #expect(harness.reply(to: hash) == nil && harness.store.status.watch.eventsDelivered == 0)
    harness.settle()
    #expect(bytes(harness, hash) != nil && harness.store.status.watch.eventsDelivered == 401)
  }
}
