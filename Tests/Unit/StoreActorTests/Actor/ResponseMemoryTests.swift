import ApusActors
import ApusBase
import ApusScheduling
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// What the store does while clients leave their responses unread.
struct ResponseMemoryTests {
  private let memory = MemoryBudget(bytes: 16 << 20)
  private let harness: StoreHarness

  init() throws {
    harness = try StoreHarness(memory: memory)
    try harness.put("small")
    try harness.put("large", String(repeating: "v", count: 300_000))
    try harness.fill("k", 100, value: String(repeating: "v", count: 60_000))
  }

  private func read(
    _ key: String, to end: String = "", isPaced: Bool = false, on account: Budget? = nil
  ) -> UInt64 {
    let request = Etcdserverpb_RangeRequest.with(key, end) { _ in }.operation
    var read = StoreRead(id: harness.nextID(), kind: .range(request, takesPieces: isPaced))
    (read.connection, read.account) = (1, account ?? Budget(within: memory.responses))
    harness.store.inbox.send(.read([read], atLeast: 0))
    return read.id
  }

  private func areAnswered(_ ids: [UInt64]) -> [Bool] {
    harness.halfASecond()
    return ids.map { harness.reply(to: $0) != nil }
  }

  @Test func onlyLargeResponsesWaitForMemory() {
    var unread = Permit(of: memory.responses)
    unread.resize(to: memory.responses.limit)
    let reads = [read("large"), read("k", to: "l"), read("small"), read("large")]
    #expect(areAnswered(reads) == [false, false, true, false])
    harness.store.inbox.send(.endRead(id: reads[3]))
    harness.settle()
    unread.resize(to: 0)
    #expect(areAnswered(reads) == [true, true, true, false])
    #expect(memory.responses.used == 0)
  }

  @Test func aConnectionWithAFullShareDelaysOnlyItself() {
    let paused = Budget(within: memory.responses)
    var unread = Permit(of: paused, bytes: memory.responses.limit / 4 * 3)
    let reads = [read("large", on: paused), read("large"), read("k", to: "l")]
    #expect(areAnswered(reads) == [false, true, true])
    unread.resize(to: 0)
    #expect(areAnswered(reads) == [true, true, true])
  }

  @Test func aConnectionThatHoldsNothingGetsASliceAtATime() {
    var unread = Permit(of: memory.responses, bytes: memory.responses.limit)
    let list = read("k", to: "l", isPaced: true)
    for _ in 0..<100 {
      harness.settle()
      #expect(memory.responses.used <= memory.responses.limit + Limits.callOverheadBytes)
      harness.store.inbox.send(.continueRead(id: list))
    }
    let parts = harness.record.pieces
    #expect(parts.last?.isLast == true && parts.count >= 50)
    unread.resize(to: 10 * memory.responses.limit)
    #expect(areAnswered([read("k10000")]) == [true])
    unread.resize(to: 0)
  }

  @Test func aCompactionDoesNotWaitForAConnectionWithAFullShare() throws {
    let paused = Budget(within: memory.responses)
    var unread = Permit(of: paused, bytes: memory.responses.limit / 8 * 7)
    let id = try harness.apply(
      .txn, Etcdserverpb_TxnRequest.when(then: [.put("mine", "v"), .range("k", to: "l")]))
    harness.step()
    harness.store.inbox.send(.claimRead(id: id, account: paused))
    try harness.put("later")
    #expect(areAnswered([id]) == [false])
    let revision = harness.store.status.revision
    try harness.apply(.compaction, Etcdserverpb_CompactionRequest.with { $0.revision = revision })
    #expect(areAnswered([id]) == [true] && harness.failure(id) == nil)
    unread.resize(to: 0)
  }

  @Test func aReadThatIsCancelledBeforeItsEntryIsAppliedHoldsNothing() throws {
    let request = Etcdserverpb_RangeRequest.with("k", "l") { _ in }.operation
    let next = harness.store.status.applied + 1
    let id = harness.read(.range(request, takesPieces: true), atLeast: next)
    harness.store.inbox.send(.endRead(id: id))
    harness.settle()
    try harness.put("next")
    harness.settle()
    #expect(harness.record.pieces.isEmpty && memory.responses.used == 0)
  }

  @Test func rangesOfTransactionsThatWriteWaitForMemory() throws {
    var unread = Permit(of: memory.responses, bytes: memory.responses.limit)
    let request = Etcdserverpb_TxnRequest.when(then: [.put("mine", "v"), .range("k", to: "l")])
    let ids = try (0..<4).map { _ in try harness.apply(.txn, request) }
    harness.store.inbox.send(.endRead(id: ids[1]))
    #expect(!areAnswered(ids).contains(true))
    #expect(memory.responses.used < memory.responses.limit + 2 * Limits.sliceBytes)
    unread.resize(to: 0)
    #expect(areAnswered(ids) == [true, false, true, true] && memory.responses.used == 0)
  }

  @Test(arguments: [1, 6] as [UInt64]) func aLargeRevisionIsInMemoryOnce(
    streams: UInt64
  ) throws {
    let create = WatchCreate(key: Bytes("k".utf8), rangeEnd: Bytes("l".utf8), prevKV: true)
    harness.store.inbox.send(.watch((0..<streams).map { .open($0) }))
    harness.store.inbox.send(.watch((0..<6).map { .create($0 % streams, create) }))
    try harness.apply(
      .deleteRange,
      Etcdserverpb_DeleteRangeRequest.with {
        ($0.key, $0.rangeEnd) = (.init(create.key), .init(create.rangeEnd))
      })
    harness.settle()
    try harness.put("k")
    harness.settle()
    #expect((6_000_000..<7_000_000).contains(memory.responses.used))
    #expect(areAnswered([read("large")]) == [true])
    #expect([harness.readEvents(), harness.readEvents()] == [600, 6])
    #expect(memory.responses.used == 0)
  }

  @Test(arguments: [30_000, 1_000_000]) func unreadResponsesDoNotStopAWatch(bytes: Int) throws {
    var unread = Permit(of: memory.responses, bytes: 2 * memory.responses.limit)
    harness.store.inbox.send(.watch([.open(1), .create(1, WatchCreate(key: Bytes("w".utf8)))]))
    try harness.put("w", String(repeating: "v", count: bytes))
    harness.halfASecond()
    #expect(harness.record.deliveries.contains { $0.eventCount == 1 })
    unread.resize(to: 0)
  }

  /// They begin one after the other, and so share no events.
  @Test func slowWatchersOfTheHistoryLeaveMemoryForReads() throws {
    for _ in 0..<100 { try harness.put("w", String(repeating: "v", count: 30_000)) }
    let create = WatchCreate(key: Bytes("w".utf8), startRevision: 1)
    for stream: UInt64 in 0..<20 {
      harness.store.inbox.send(.watch([.open(stream), .create(stream, create)]))
      harness.settle()
    }
    #expect(areAnswered([read("large")]) == [true])
    #expect((0..<100).reduce(0) { sum, _ in sum + harness.readEvents() } == 20 * 100)
    #expect(memory.responses.used == 0)
  }

  /// Together they need more than there is, and each has begun.
  @Test func longResponsesDoNotWaitForEachOther() {
    let reads = (0..<5).map { _ in read("k", to: "l") }
    #expect(areAnswered(reads).allSatisfy { $0 } && reads.allSatisfy { harness.failure($0) == nil })
    #expect(memory.responses.used == 0)
  }

  @Test func aCompactionDoesNotPushAnUnreadRangeIntoMemoryThatIsShort() throws {
    let id = read("k", to: "l", isPaced: true)
    try harness.put("later")
    harness.settle()
    var unread = Permit(of: memory.responses)
    unread.resize(to: memory.responses.limit)
    let revision = harness.store.status.revision + 1
    try harness.put("latest")
    try harness.apply(.compaction, Etcdserverpb_CompactionRequest.with { $0.revision = revision })
    harness.settle()
    #expect(harness.failure(id) == .rangeOvertaken && memory.responses.used == unread.bytes)
  }

  @Test func aResponseBeyondTheBudgetIsRefused() throws {
    try harness.fill("m", 200, value: String(repeating: "v", count: 60_000))
    let id = read("k", to: "n")
    harness.settle()
    #expect(harness.failure(id) == .responseExceedsMemory && memory.responses.used == 0)
    let write = try harness.apply(
      .txn, Etcdserverpb_TxnRequest.when(then: [.put("z", "v"), .range("k", to: "n")]))
    harness.settle()
    #expect(harness.failure(write)?.message.contains("has run its success branch") == true)
  }
}
