import ApusActors
import ApusBase
import ApusScheduling
import EtcdAPI
import Foundation
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// Reads of many keys go on between other work, a bounded step at a time.
struct LongReadTests {
  private static let keys = 1500

  private func sorted(
    _ order: Etcdserverpb_RangeRequest.SortOrder, _ target: Etcdserverpb_RangeRequest.SortTarget
  ) -> RangeOperation {
    .with("k", "l") {
      $0.sortOrder = order
      $0.sortTarget = target
    }
  }

  private var requests: [StoreRead.Kind] {
    let all = RangeOperation.with("k", "l")
    let filtered = RangeOperation.with("k", "l") { $0.minCreateRevision = 1 }
    return [
      .range(all), .range(filtered), .range(sorted(.descend, .key)),
      .range(sorted(.ascend, .mod)), .range(sorted(.descend, .value)),
      .txn(Txn(.when(then: [.range("k", to: "l"), .range("k", to: "l")]))),
    ]
  }

  /// A put that arrives while a long read is under way is answered before it.
  @Test func writesOvertakeThem() throws {
    let harness = try StoreHarness()
    try harness.fill("k", Self.keys)
    for request in requests {
      let read = harness.read(request)
      harness.step()
      let put = try harness.put("other")
      harness.step()
      #expect(harness.reply(to: put) != nil, "\(request)")
      #expect(harness.reply(to: read) == nil, "\(request)")
      harness.settle()
      #expect(harness.reply(to: read) != nil, "\(request)")
      harness.forget()
    }
  }

  @Test(arguments: [false, true]) func rightsAreAskedAgainWhenUsersChange(losesRole: Bool) throws {
    let harness = try StoreHarness()
    try harness.fill("k", Self.keys)
    for user in ["root", "ann"] {
      try harness.apply(.authUserAdd, Etcdserverpb_AuthUserAddRequest.with { $0.name = user })
      try harness.apply(
        .authUserGrantRole,
        Etcdserverpb_AuthUserGrantRoleRequest.with { ($0.user, $0.role) = (user, "root") })
    }
    try harness.apply(.authEnable, Etcdserverpb_AuthEnableRequest())
    harness.settle()
    let revision = harness.store.status.auth.revision
    let reads = ([.revision, .simpleToken, .certificate] as [AuthCaller.Proof]).map {
      harness.read(
        .range(.with("k", "l")), by: AuthCaller(name: "ann", revision: revision, proof: $0))
    }
    harness.step()
    let root = AuthCaller(name: "root", revision: revision)
    if losesRole {
      let request = Etcdserverpb_AuthUserRevokeRoleRequest.with {
        ($0.name, $0.role) = ("ann", "root")
      }
      try harness.apply(.authUserRevokeRole, request, by: root)
    } else {
      try harness.apply(
        .authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = "r" }, by: root)
    }
    while reads.contains(where: { harness.reply(to: $0) == nil }) {
      harness.settle()
    }
    let outcome: EtcdError? = losesRole ? .permissionDenied : nil
    #expect(reads.map(harness.failure) == [.authRevisionOld, outcome, outcome])
  }

  /// One list of somebody else is not held up by thirty of a client that was there before.
  @Test(arguments: [false, true]) func clientsTakeTurns(haveNames: Bool) throws {
    let harness = try StoreHarness()
    try harness.fill("k", Self.keys)
    func read(_ client: UInt64) -> StoreRead {
      var read = StoreRead(id: harness.nextID(), kind: .range(.with("k", "l")))
      if haveNames {
        read.caller = AuthCaller(username: "user \(client)", revision: 1)
      } else {
        read.connection = client
      }
      return read
    }
    let greedy = (0..<30).map { _ in read(1) }
    let other = read(2)
    harness.store.inbox.send(.read(greedy + [other], atLeast: 0))
    while harness.record.replies.count <= greedy.count {
      harness.settle()
    }
    #expect(harness.record.replies.first?.id == other.id)
  }

  /// With each slice somebody new comes, who stays as well.
  @Test func newReadersDoNotStarveThoseWhoWait() {
    var turns = LongReadTurns()
    turns.add(LongRead(id: 1))
    var slices = 0
    for id in 2...100 as ClosedRange<UInt64> {
      turns.add(LongRead(id: id))
      guard let next = turns.takeNext() else { continue }
      if next.id == 1 { slices += 1 }
      turns.add(next)
    }
    #expect(slices >= 3)
  }

  @Test func longAnswersEndOneByOneAndReadersTakeTurns() {
    final class Growing: LongRead {
      var slices = 0
      override var byteCount: Int { slices * Limits.concurrentResponseBytes }
    }
    var turns = LongReadTurns()
    for id in 1...10 as ClosedRange<UInt64> {
      let read = Growing(id: id)
      read.reader = .connection(id / 10)
      turns.add(read)
    }
    var ended: [UInt64] = []
    while let read = turns.takeNext() as? Growing {
      read.slices += 1
      turns.add(read)
      if read.slices == 30 {
        ended.append(read.id)
        turns.remove(read.id)
      }
      // One is given up while it waits for the one that is ahead.
      if ended.isEmpty, read.slices == 29 { turns.remove(2) }
      #expect(turns.reads(Growing.self).count { $0.slices > 2 } <= 1)
    }
    #expect(ended.count == 9 && ended.prefix(2).contains(10) && turns.reads(Growing.self).isEmpty)
  }

  @Test func theyRunOnWhenNobodyElseIsServed() throws {
    let harness = try StoreHarness()
    try harness.fill("k", Self.keys)
    harness.now += 1_000_000_000
    let read = harness.read(.range(.with("k", "l")))
    harness.settle()
    let answer = try #require(try harness.message(Etcdserverpb_RangeResponse.self, read))
    #expect(answer.kvs.count == Self.keys && answer.count == Int64(Self.keys) && !answer.more)
  }

  @Test func answersAreTheSameAsInOneStep() throws {
    let harness = try StoreHarness()
    try harness.fill("k", Self.keys, value: String(repeating: "long", count: 100))
    harness.now += 1_000_000_000
    let read = harness.read(.range(sorted(.descend, .key)))
    let txn = harness.read(.txn(Txn(.when(then: [.range("k", to: "l"), .range("none")]))))
    harness.settle()
    let pieces = try #require(harness.reply(to: read)).rest
    #expect(pieces.count > 2, "a long answer comes in pieces")
    let range = try #require(try harness.message(Etcdserverpb_RangeResponse.self, read))
    #expect(
      range.kvs.map { String(decoding: $0.key, as: UTF8.self) }
        == (0..<Self.keys).reversed().map { "k\(10000 + $0)" })
    let response = try #require(try harness.message(Etcdserverpb_TxnResponse.self, txn))
    #expect(response.responses.count == 2 && response.succeeded)
    #expect(response.responses[0].responseRange.kvs == range.kvs.reversed())
    #expect(response.responses[1].responseRange.count == 0)
  }

  /// What a transaction writes is there at once; what else it reads comes later, as it was.
  @Test func rangesOfATransactionThatWritesAreReadLater() throws {
    let harness = try StoreHarness()
    try harness.fill("k", Self.keys)
    let id = try harness.apply(
      .txn,
      Etcdserverpb_TxnRequest.when(then: [
        .range("k", to: "l"), .put("k00000", "new"), .range("k00000"), .range("k", to: "l"),
      ]))
    harness.step()
    let other = harness.read(.range(.with("k00000")))
    // While it is read, others write to and delete from what it reads, and want history gone.
    try harness.put("k10000", "late")
    harness.step()
    let seen = try #require(try harness.message(Etcdserverpb_RangeResponse.self, other))
    #expect(seen.kvs.first.map { String(decoding: $0.value, as: UTF8.self) } == "new")
    #expect(harness.reply(to: id) == nil)
    try harness.apply(
      .compaction, Etcdserverpb_CompactionRequest.with { $0.revision = seen.header.revision + 1 })
    harness.step()
    #expect(harness.reply(to: id) == nil, "the compaction waits, and the store goes on in slices")
    for _ in 0..<1000 where harness.reply(to: id) == nil {
      harness.endPauses()
      harness.settle()
    }
    let answer = try #require(try harness.message(Etcdserverpb_TxnResponse.self, id))
    #expect(answer.succeeded && answer.header.revision == seen.header.revision)
    let ranges = answer.responses.map(\.responseRange)
    #expect(answer.responses.count == 4)
    #expect(ranges[0].count == Int64(Self.keys) && ranges[0].kvs.count == Self.keys)
    #expect(ranges[0].header.revision == seen.header.revision - 1)
    #expect(answer.responses[1].responsePut.header.revision == seen.header.revision)
    #expect(ranges[2].kvs == seen.kvs)
    #expect(ranges[3].count == Int64(Self.keys) + 1 && ranges[3].kvs.count == Self.keys + 1)
    #expect(ranges[3].kvs.allSatisfy { $0.value != Data("late".utf8) })
  }

  /// Whoever asked for no revision cannot be told that it is compacted.
  @Test func compactionMakesReadsOfTheCurrentStateStartAgain() throws {
    let harness = try StoreHarness()
    try harness.fill("k", Self.keys)
    let current = harness.read(.range(.with("k", "l")))
    let pinned = harness.read(
      .range(.with("k", "l") { $0.revision = 2 + Int64(Self.keys) / 100 - 1 }))
    harness.step()
    try harness.put("k99999")
    try harness.apply(
      .compaction, Etcdserverpb_CompactionRequest.with { $0.revision = 2 + Int64(Self.keys) / 100 })
    while harness.reply(to: current) == nil || harness.reply(to: pinned) == nil {
      harness.settle()
      harness.endPauses()
    }
    let answer = try #require(try harness.message(Etcdserverpb_RangeResponse.self, current))
    #expect(answer.count == Int64(Self.keys) + 1 && answer.kvs.count == Self.keys + 1)
    #expect(answer.header.revision == 2 + Int64(Self.keys) / 100)
    #expect(harness.failure(pinned) == .compacted)
  }

  @Test func nobodyWaitsForWhatHasGone() throws {
    let harness = try StoreHarness()
    try harness.fill("k", Self.keys)
    let read = harness.read(.range(.with("k", "l")))
    harness.step()
    harness.store.inbox.send(.endRead(id: read))
    harness.settle()
    #expect(harness.reply(to: read) == nil)
  }

  @Test(arguments: [10, 30, 70] as [Int64], [false, true])
  func theLastRowsOfAStreamedPageComeWithTheCount(limit: Int64, keysOnly: Bool) throws {
    let harness = try StoreHarness()
    try harness.fill("k", 500)
    let revision = harness.store.status.revision
    try harness.put("later")
    let read = harness.read(
      .rangeStream(
        .with("k", "l") { ($0.revision, $0.limit, $0.keysOnly) = (revision, limit, keysOnly) }))
    while harness.record.pieces.last?.isLast != true {
      harness.settle()
      harness.store.inbox.send(.continueRead(id: read))
    }
    let parts = try harness.record.parts.map {
      try Etcdserverpb_RangeStreamResponse(serializedBytes: $0).rangeResponse
    }
    let last = try #require(parts.last)
    #expect(!last.kvs.isEmpty && last.count == 500 && last.more)
    #expect(parts.flatMap(\.kvs).count == Int(limit))
  }

  @Test func streamsComeInGrowingParts() throws {
    let harness = try StoreHarness()
    try harness.fill("k", Self.keys)
    let read = harness.read(.rangeStream(.with("k", "l")))
    var merged = Etcdserverpb_RangeResponse()
    var sizes: [Int] = []
    while harness.record.pieces.last?.isLast != true {
      harness.settle()
      harness.endPauses()
      for part in harness.record.parts {
        let response = try Etcdserverpb_RangeStreamResponse(serializedBytes: part)
        sizes.append(response.rangeResponse.kvs.count)
        try merged.merge(serializedBytes: response.rangeResponse.serializedBytes() as Bytes)
        harness.store.inbox.send(.continueRead(id: read))
      }
      if harness.record.pieces.last?.isLast == false { harness.forget() }
    }
    #expect(sizes.prefix(4) == [10, 20, 40, 80])
    #expect(merged.kvs.count == Self.keys && merged.count == Int64(Self.keys))
    #expect(merged.header.revision == 1 + Int64(Self.keys) / 100)
  }
}

extension RangeOperation {
  fileprivate static func with(
    _ key: String, _ end: String = "",
    _ change: (inout Etcdserverpb_RangeRequest) -> Void = { _ in }
  ) -> Self {
    Etcdserverpb_RangeRequest.with(key, end, change).operation
  }
}
