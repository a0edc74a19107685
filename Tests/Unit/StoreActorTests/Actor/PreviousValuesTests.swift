import ApusActors
import ApusBase
import ApusScheduling
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// Two streams watch the deletion of 200 keys, at revision 4, in a store whose reader runs only when
/// the test lets it.
struct PreviousValuesTests {
  private let harness: StoreHarness
  private var batches: [WatchBatch] {
    harness.record.deliveries.flatMap(\.outputs).compactMap {
      if case .events(let batch) = $0 { batch } else { nil }
    }
  }

  init() throws {
    harness = try StoreHarness(compactionPause: nil, isCold: false)
    try harness.fill("k", 200, value: String(repeating: "v", count: 600))
    harness.halfASecond()
    let create = WatchCreate(key: Bytes("k".utf8), rangeEnd: Bytes("l".utf8), prevKV: true)
    harness.store.inbox.send(.watch([.open(1), .create(1, create), .open(2), .create(2, create)]))
    try harness.apply(
      .deleteRange,
      Etcdserverpb_DeleteRangeRequest.with { ($0.key, $0.rangeEnd) = (Data([107]), Data([108])) })
  }

  private func compact() throws {
    try harness.apply(
      .compaction,
      Etcdserverpb_CompactionRequest.with { ($0.revision, $0.physical) = (4, true) })
    harness.settleWithoutReaders()
  }

  private func askForValues() {
    for (delivery, batch) in zip(harness.record.deliveries.filter { $0.deferred != nil }, batches) {
      delivery.deferred?.complete(batch.events, for: delivery.stream)
    }
  }

  private var overdueStreams: [UInt64] {
    harness.record.deliveries.compactMap { if case .overdue = $0.slice { $0.stream } else { nil } }
  }

  private func pass(seconds: UInt64) {
    harness.now += seconds * 1_000_000_000
    harness.halfASecond()
  }

  /// The lengths of the previous values in each stream's slice.
  private func receivedValues() throws -> [[Int]] {
    try harness.record.deliveries.compactMap {
      guard case .events(let encoded) = $0.slice else { return nil }
      return try Etcdserverpb_WatchResponse(serializedBytes: encoded).events.map(
        \.prevKv.value.count)
    }
  }

  @Test func writesGoOnWhileTheValuesAreLoadedOnceForBothStreams() throws {
    harness.settleWithoutReaders()
    #expect(harness.record.deliveries.count { $0.deferred != nil } == 2)
    #expect(batches.allSatisfy { $0.bytes > 200 * 600 })
    #expect(harness.record.deliveries.allSatisfy { $0.eventBytes < 200 * 30 })
    askForValues()
    let put = try harness.put("other")
    harness.settleWithoutReaders()
    #expect(try harness.reply(to: put) != nil && receivedValues().isEmpty)
    harness.settle()
    #expect(
      try receivedValues() == [
        Array(repeating: 600, count: 200), Array(repeating: 600, count: 200),
      ])
  }

  @Test func theValuesDoNotWaitForTheStore() throws {
    harness.settleWithoutReaders()
    askForValues()
    while harness.readerExecutor.step() {}
    #expect(try receivedValues().joined().count { $0 == 600 } == 400)
  }

  @Test(arguments: [false, true])
  func theValuesOutliveACompactionWithoutACopy(arePinnedFirst: Bool) throws {
    if arePinnedFirst { harness.settle() }
    try compact()
    #expect(!harness.store.status.space.isCompacting)
    harness.halfASecond()
    askForValues()
    harness.settle()
    #expect(try receivedValues().joined().count { $0 == 600 } == 400)
    #expect(harness.store.settings.memory.events.used < 200 * 400)
    harness.readEvents()
    #expect(harness.store.settings.memory.events.used == 0 && harness.backend.openViews == 1)
  }

  @Test func onlyAStalledStreamEndsAndOnlyAfterACompaction() throws {
    harness.settle()
    pass(seconds: 100)
    #expect(overdueStreams.isEmpty)
    harness.store.inbox.send(.watch([.sent(1, receipt: 0)]))
    try compact()
    pass(seconds: 50)
    #expect(overdueStreams == [2])
    harness.readEvents()
    pass(seconds: 100)
    #expect(overdueStreams.isEmpty)
  }

  @Test(arguments: [false, true], [false, true])
  func aSlowStreamEndsOnlyIfItsCompactedValuesFillATightDisk(isCompacted: Bool, isTight: Bool) {
    var pinning = PinningDeliveries()
    pinning.add(receipt: 9, revision: 4, now: .zero)
    let verdicts = [59, 60].map { (seconds: Int) in
      let now = Instant.zero + .seconds(seconds)
      pinning.sent(through: 0, now: now)
      return pinning.areOverdue(now: now, compactRevision: isCompacted ? 4 : 3) { isTight }
    }
    #expect(verdicts == [false, isCompacted && isTight])
  }

  @Test func aStreamIsBehindAfterAStallOrAMinute() {
    var pinning = PinningDeliveries()
    pinning.add(receipt: 9, revision: 4, now: .zero)
    let verdicts = [(2, false), (3, false), (59, true), (60, true)].map { (seconds: Int, reads) in
      let now = Instant.zero + .seconds(seconds)
      if reads { pinning.sent(through: 0, now: now) }
      return pinning.areBehind(now: now, tick: .seconds(1))
    }
    #expect(verdicts == [false, true, false, true])
  }

  @Test func aStalledStreamWithoutFilesDoesNotEnd() {
    var pinning = PinningDeliveries()
    pinning.add(receipt: 9, revision: .max, now: .zero)
    #expect(!pinning.areOverdue(now: .zero + .seconds(100), compactRevision: 4) { true })
  }
}
