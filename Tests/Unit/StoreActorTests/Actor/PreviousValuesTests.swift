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

  /// A request that is queued before the pin finds the values removed.
  @Test(arguments: [false, true])
  func theValuesOutliveACompactionWithoutACopy(areAskedForFirst: Bool) throws {
    harness.settle()
    if areAskedForFirst { askForValues() }
    try compact()
    #expect(!harness.store.status.space.isCompacting)
    if !areAskedForFirst { askForValues() }
    harness.settle()
    #expect(try receivedValues().joined().count { $0 == 600 } == 400)
    #expect(harness.store.settings.memory.events.used < 200 * 400)
    harness.readEvents()
    #expect(harness.store.settings.memory.events.used == 0 && harness.backend.openViews == 1)
  }

  @Test func noWatcherCatchesUpWhileASnapshotIsInstalled() {
    harness.settle()
    let metadata = SnapshotMetadata(index: 1000, term: 2, confState: ConfState())
    harness.store.inbox.send(.install(Snapshot(metadata: metadata, data: []), path: ""))
    let create = WatchCreate(
      key: Bytes("k".utf8), rangeEnd: Bytes("l".utf8), startRevision: 4, prevKV: true)
    harness.store.inbox.send(.watch([.open(3), .create(3, create)]))
    // The writer does not come to the file.
    while harness.step() || harness.readerExecutor.step() {}
    #expect(harness.store.status.watch.watchers == 3 && batches.count == 2)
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

  private func unsent(areLarge: Bool = true, arePinned: Bool) -> UnsentValues {
    var unsent = UnsentValues()
    let total = DeferredValues.Total(
      bytes: 1, firstRevision: 4, hasSmall: !areLarge, hasLarge: areLarge)
    let values = DeferredValues(total, in: [], reader: Inbox(name: "unused"))
    unsent.add(values, receipt: 9, now: .zero)
    _ = unsent.takeUnpinned(through: arePinned ? 4 : 3)
    return unsent
  }

  @Test(arguments: [false, true], [false, true])
  func aSlowStreamEndsOnlyIfItsPinnedValuesFillATightDisk(arePinned: Bool, isTight: Bool) {
    var unsent = unsent(arePinned: arePinned)
    let verdicts = [59, 60].map { (seconds: Int) in
      let now = Instant.zero + .seconds(seconds)
      unsent.sent(through: 0, now: now)
      return unsent.areOverdue(now: now, tick: .zero) { isTight ? .mild : .absent }
    }
    #expect(verdicts == [false, arePinned && isTight])
  }

  @Test func valuesAreHoardedAfterAStallOrAMinute() {
    var unsent = unsent(arePinned: true)
    let verdicts = [(2, false), (3, false), (59, true), (60, true)].map { (seconds: Int, reads) in
      let now = Instant.zero + .seconds(seconds)
      if reads { unsent.sent(through: 0, now: now) }
      return unsent.areHoarded(now: now, tick: .seconds(1))
    }
    #expect(verdicts == [false, true, false, true])
  }

  @Test(arguments: [false, true]) func aStalledStreamEndsEarlyOnANearlyFullDisk(isFull: Bool) {
    let verdicts = [1, 2].map { (seconds: Int) in
      unsent(arePinned: true).areOverdue(now: .zero + .seconds(seconds), tick: .zero) {
        isFull ? .severe : .mild
      }
    }
    #expect(verdicts == [false, isFull])
  }

  @Test func aStalledStreamWithoutFilesDoesNotEnd() {
    let unsent = unsent(areLarge: false, arePinned: true)
    #expect(!unsent.areOverdue(now: .zero + .seconds(100), tick: .zero) { .severe })
  }
}
