import ApusActors
import ApusBase
import ApusScheduling
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// A compaction overtakes a watcher whose window holds one of its 100 events.
struct ReprieveTests {
  private let harness: StoreHarness
  private var status: StoreStatus { harness.store.status }

  init() throws {
    var memory = MemoryBudget()
    memory.watchWindowMax = 1
    harness = try StoreHarness(compactionPause: nil, memory: memory)
  }

  private func overtake(isPhysical: Bool = false) throws {
    let create = WatchCreate(key: Bytes("k".utf8), prevKV: true)
    harness.store.inbox.send(.watch([.open(1), .create(1, create)]))
    harness.settle()
    for _ in 0..<100 { try harness.put("k") }
    try harness.apply(
      .compaction,
      Etcdserverpb_CompactionRequest.with { ($0.revision, $0.physical) = (101, isPhysical) })
    harness.settle()
  }

  @Test func aReadingClientGetsEveryEvent() throws {
    try overtake()
    for _ in 0..<100 {
      harness.readEvents()
      harness.halfASecond()
    }
    #expect(status.watch.watchers == 1 && status.watch.eventsDelivered == 100)
    #expect(!status.space.isCompacting)
  }

  @Test func aQuickClientPassesAPhysicalCompaction() throws {
    try overtake(isPhysical: true)
    for _ in 0..<100 { harness.readEvents() }
    harness.halfASecond()
    #expect(status.watch.watchers == 1 && status.watch.eventsDelivered == 100)
    #expect(!status.space.isCompacting)
  }

  @Test func aPhysicalCompactionWaitsForOneSecond() throws {
    try overtake(isPhysical: true)
    for _ in 0..<2 {
      #expect(status.watch.watchers == 1 && status.space.isCompacting)
      harness.readEvents()
      harness.halfASecond()
    }
    #expect(status.watch.watchers == 0 && !status.space.isCompacting)
  }

  @Test(arguments: [(false, 30), (true, 60)]) func theWaitEnds(reads: Bool, seconds: Int) throws {
    try overtake()
    for _ in 0..<seconds {
      #expect(status.watch.watchers == 1 && status.space.isCompacting)
      if reads { harness.readEvents() }
      for _ in 0..<2 { harness.halfASecond() }
    }
    harness.halfASecond()
    #expect(status.watch.watchers == 0 && !status.space.isCompacting)
  }
}

extension StoreHarness {
  /// Takes all deliveries, as clients that read would, and returns the number of their events.
  @discardableResult func readEvents() -> Int {
    let count = record.deliveries.reduce(0) { $0 + $1.eventCount }
    let receipts = record.deliveries.compactMap { delivery in
      delivery.receipt.map { WatchCommand.sent(delivery.stream, receipt: $0) }
    }
    forget()
    store.inbox.send(.watch(receipts))
    settle()
    return count
  }
}
