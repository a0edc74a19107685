import ApusActors
import ApusBase
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// A compaction overtakes a blocked watcher that is 100 revisions behind.
struct ReprieveTests {
  private let harness: StoreHarness
  private var status: StoreStatus { harness.store.status }

  init() throws { harness = try StoreHarness(compactionPause: nil) }

  private func overtake(hasRead: Bool = true, isPhysical: Bool = false) throws {
    let reading: [WatchCommand] = hasRead ? [.blocked(1), .ready(1)] : []
    let create = WatchCreate(key: Bytes("k".utf8), prevKV: true)
    harness.store.inbox.send(.watch([.open(1), .create(1, create)] + reading + [.blocked(1)]))
    for _ in 0..<100 { try harness.put("k") }
    try harness.apply(
      .compaction,
      Etcdserverpb_CompactionRequest.with { ($0.revision, $0.physical) = (101, isPhysical) })
    harness.settle()
  }

  @Test func writesYieldUntilAReadingClientHasEveryEvent() throws {
    try overtake()
    try harness.put("k")
    harness.halfASecond()
    #expect(status.yieldsToWatchers && status.space.isCompacting)
    harness.store.inbox.send(.watch([.ready(1)]))
    for _ in 0..<2 { harness.halfASecond() }
    #expect(status.watch.watchers == 1 && status.watch.eventsDelivered == 101)
    #expect(!status.yieldsToWatchers && !status.space.isCompacting)
  }

  @Test(arguments: [false, true]) func someCompactionsDoNotWait(isPhysical: Bool) throws {
    try overtake(hasRead: isPhysical, isPhysical: isPhysical)
    #expect(status.watch.watchers == 0 && !status.space.isCompacting)
  }

  @Test func itEndsIfTheWatcherKeepsLosingGround() {
    var reprieve = Reprieve(keptRevision: 1, needed: 10, current: 110, now: .zero)
    let lasts = [(59, 10), (61, 200), (61, 10)].map { seconds, needed in
      reprieve.update(
        needed: Int64(needed), current: 300, isReading: true, now: .zero + .seconds(seconds))
    }
    #expect(lasts == [true, true, false])
  }

  @Test func itEndsIfTheClientStopsReading() throws {
    try overtake()
    try harness.put("k")
    for _ in 0..<4 { harness.halfASecond() }
    #expect(status.watch.watchers == 1 && !status.yieldsToWatchers && !status.watchersNeedPeers)
    for _ in 0..<56 { harness.halfASecond() }
    #expect(status.watch.watchers == 0 && !status.space.isCompacting)
  }

  @Test func peersAreNeededOnlyAfterALongHold() {
    var reprieve = Reprieve(keptRevision: 1, needed: 10, current: 110, now: .zero)
    let needs = [(0, 10), (3, 10), (4, 10), (5, 30)].map { second, needed in
      _ = reprieve.update(
        needed: Int64(needed), current: 120, isReading: true, now: .zero + .seconds(second))
      return reprieve.needsPeers
    }
    #expect(needs == [false, false, true, false])
  }

  @Test func yieldingToAPeerEndsByItselfAndIsNotPassedOn() {
    harness.store.inbox.send(.watch([.yieldToPeer]))
    harness.halfASecond()
    #expect(status.yieldsToWatchers && !status.watchersNeedPeers)
    for _ in 0..<4 { harness.halfASecond() }
    #expect(!status.yieldsToWatchers)
  }
}
