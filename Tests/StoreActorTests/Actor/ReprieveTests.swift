import ApusActors
import ApusBase
import ApusScheduling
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
    #expect(status.writeYield == .pauses && status.space.isCompacting)
    harness.store.inbox.send(.watch([.ready(1)]))
    for _ in 0..<2 { harness.halfASecond() }
    #expect(status.watch.watchers == 1 && status.watch.eventsDelivered == 101)
    #expect(status.writeYield == .no && !status.space.isCompacting)
  }

  @Test(arguments: [false, true]) func someCompactionsDoNotWaitLong(isPhysical: Bool) throws {
    try overtake(hasRead: isPhysical, isPhysical: isPhysical)
    if !isPhysical {
      #expect(status.watch.watchers == 1, "a fast client is blocked for a moment too")
      for _ in 0..<4 { harness.halfASecond() }
    }
    #expect(status.watch.watchers == 0 && !status.space.isCompacting)
  }

  @Test func itEndsIfTheWatcherKeepsLosingGround() {
    var reprieve = Reprieve(keptRevision: 1, needed: 10, current: 110, now: .zero)
    let lasts = [(59, 10), (61, 200), (61, 10)].map { seconds, needed in
      reprieve.update(
        needed: Int64(needed), current: 300, pace: .brisk, now: .zero + .seconds(seconds))
    }
    #expect(lasts == [true, true, false])
  }

  @Test func itEndsIfTheClientStopsReading() throws {
    try overtake()
    try harness.put("k")
    for _ in 0..<4 { harness.halfASecond() }
    #expect(status.watch.watchers == 1 && status.writeYield == .no && !status.watchersNeedPeers)
    for _ in 0..<56 { harness.halfASecond() }
    #expect(status.watch.watchers == 0 && !status.space.isCompacting)
  }

  @Test(arguments: [
    (ReadingPace.Kind.slow, [WriteYield.no, .no, .no]), (.brisk, [.pauses, .pauses, .no]),
    (.starved, [.pauses, .trickles, .no]),
  ])
  func writesTrickleOnlyIfTheMemberIsTheBottleneck(pace: ReadingPace.Kind, expected: [WriteYield]) {
    var reprieve = Reprieve(keptRevision: 1, needed: 10, current: 110, now: .zero)
    let levels = [(3, 10), (4, 10), (5, 30)].map { second, needed in
      _ = reprieve.update(
        needed: Int64(needed), current: 120, pace: pace, now: .zero + .seconds(second))
      return reprieve.writeYield
    }
    #expect(levels == expected)
  }

  @Test func itEndsIfTheWatcherOnlyKeepsItsDistance() {
    var reprieve = Reprieve(keptRevision: 1, needed: 10, current: 110, now: .zero)
    let lasts = [Int64(400), 500].map {
      reprieve.update(needed: $0, current: $0 + 100, pace: .brisk, now: .zero + .seconds(61))
    }
    #expect(lasts == [true, false])
  }

  @Test(arguments: [(8000, 20, ReadingPace.Kind.slow), (1000, 20, .brisk), (1000, 500, .starved)])
  func thePaceFollowsFromTheBlocks(blocked: Int, ready: Int, expected: ReadingPace.Kind) {
    var (pace, now) = (ReadingPace(blockedAt: .zero), Instant.zero)
    for _ in 0..<5 {
      pace.set(isBlocked: false, now: now + .milliseconds(blocked))
      now = now + .milliseconds(blocked + ready)
      pace.set(isBlocked: true, now: now)
    }
    #expect(pace.kind(now: now) == expected)
  }

  @Test func writesDoNotYieldWhileMemoryIsShort() throws {
    try overtake()
    try harness.put("k")
    let responses = harness.store.settings.memory.responses
    withExtendedLifetime(SharedPermit(of: responses, bytes: responses.limit)) {
      harness.halfASecond()
    }
    #expect(status.watch.watchers == 1 && status.writeYield == .no)
  }

  @Test func yieldingToAPeerEndsByItselfAndIsNotPassedOn() {
    harness.store.inbox.send(.watch([.yieldToPeer]))
    harness.halfASecond()
    #expect(status.writeYield == .trickles && !status.watchersNeedPeers)
    for _ in 0..<4 { harness.halfASecond() }
    #expect(status.writeYield == .no)
  }
}
