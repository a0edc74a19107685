import ApusBase
import StoreActor
import Testing

/// The cost of catching up, counted in revisions read, passes and responses.
@Suite struct WatchCatchUpCostTests {
  /// A history in which the keys "0", "1", ... change in turn.
  private func store(revisions: Int, keys: Int, _ change: (inout WatchLimits) -> Void = { _ in })
    -> WatchedStore
  {
    var limits = WatchLimits()
    limits.passSize = 20
    change(&limits)
    var store = WatchedStore(limits: limits)
    store.restore((0..<revisions).map { [WatchedStore.put("\($0 % keys)")] })
    store.hub.openStream(id: 1)
    return store
  }

  private func catchUp(_ store: inout WatchedStore) -> (passes: Int, batches: [WatchBatch]) {
    var (passes, batches) = (0, [WatchBatch]())
    while store.catchUpOnce() {
      passes += 1
      for case .events(let batch) in store.take() { batches.append(batch) }
    }
    return (passes, batches)
  }

  @Test func watchersAtDifferentRevisionsShareOneScan() {
    var store = store(revisions: 10_000, keys: 50)
    for number in (0..<50).reversed() {
      store.hub.create(stream: 1, request: .init("\(number)", from: Int64(2 + number * 200)))
    }
    let events = catchUp(&store).batches.reduce(0) { $0 + $1.events.count }
    #expect(events == (1...50).reduce(0) { $0 + $1 * 4 })
    #expect(!store.hub.hasUnsynced)
    #expect(store.revisionsRead <= 13_000)
  }

  @Test func manyWatchersOnOneStreamNeedFewPasses() {
    var store = store(revisions: 10_000, keys: 5_000)
    for number in 0..<5_000 { store.hub.create(stream: 1, request: .init("\(number)", from: 2)) }
    let (passes, batches) = catchUp(&store)
    #expect(passes == 2)
    #expect(batches.count == 10_000)
  }

  @Test func aLargeRevisionLeavesNoWatcherOfAStreamBehind() {
    var store = store(revisions: 1, keys: 1) { $0.bytesPerStreamMax = 200 }
    for number in 0..<500 { store.hub.create(stream: 1, request: .init("\(number)")) }
    store.write((0..<500).map { WatchedStore.put("\($0)") })
    #expect(store.hub.statistics.pendingEvents == 500 && !store.hub.hasUnsynced)
    store.write((0..<500).map { WatchedStore.delete("\($0)") })
    #expect(store.hub.statistics.pendingEvents == 500)
  }

  @Test func aRevisionWithFewLargeEventsLeavesNoWatcherOfAStreamBehind() {
    var store = store(revisions: 1, keys: 1) { $0.bytesPerStreamMax = 20 }
    for number in 0..<50 { store.hub.create(stream: 1, request: .init("\(number)")) }
    _ = store.hub.takeOutput()
    store.write((0..<50).map { WatchedStore.put("\($0)") })
    #expect(store.hub.statistics.pendingEvents == 50 && !store.hub.hasUnsynced)
  }

  @Test func overlappingWatchersOfAStreamDoNotMultiplyARevision() {
    var store = store(revisions: 1, keys: 1) {
      ($0.bytesPerStreamMax, $0.repeatedEventsMax) = (200, 1_000)
    }
    for number in 100..<600 { store.hub.create(stream: 1, request: .init("\(number)", to: ":")) }
    store.write((100..<600).map { WatchedStore.put("\($0)") })
    #expect((500..<5_000).contains(store.hub.statistics.pendingEvents))
  }

  @Test func aStreamWithRoomLeavesNoWatcherOfOneRangeBehind() {
    var store = store(revisions: 1, keys: 1) { $0.repeatedEventsMax = 5_000 }
    for _ in 0..<100 { store.hub.create(stream: 1, request: .init("0", to: ":")) }
    store.write((0..<500).map { WatchedStore.put("\($0)") })
    #expect(store.hub.statistics.pendingEvents == 50_000 && !store.hub.hasUnsynced)
  }

  /// The transaction alternates between the watched range and other keys.
  @Test(arguments: [(500, 12), (10, 100)])
  func aFullStreamChargesWatchersForTheChangesInTheirRange(watched: Int, served: Int) {
    var store = store(revisions: 1, keys: 1) {
      ($0.bytesPerStreamMax, $0.repeatedEventsMax) = (20_000, 4_900)
    }
    let filler = String(repeating: "z", count: 20_000)
    store.hub.create(stream: 1, request: .init(filler))
    for _ in 0..<100 { store.hub.create(stream: 1, request: .init("100", to: "\(100 + watched)")) }
    let keys = [filler] + (100..<600).flatMap { ["\($0)", "0\($0)"] }
    store.write(keys.map { WatchedStore.put($0) })
    #expect(store.hub.statistics.pendingEvents == 1 + served * watched)
    #expect(store.hub.statistics.slowWatchers == 100 - served)
  }

  @Test func aFewWatchersForEachOfManyRangesAreNotLeftBehind() {
    var store = store(revisions: 1, keys: 1) { $0.bytesPerStreamMax = 2_000 }
    for number in 0..<50 {
      store.hub.create(stream: 1, request: .init("\(10 + number / 5)", to: "\(11 + number / 5)"))
    }
    _ = store.hub.takeOutput()
    store.write((1_000..<2_000).map { WatchedStore.put("\($0)") })
    #expect(store.hub.statistics.pendingEvents == 5_000 && !store.hub.hasUnsynced)
  }

  @Test func watchersOfOneKeyShareALargeValue() {
    var store = store(revisions: 1, keys: 1) { $0.bytesPerStreamMax = 10_000 }
    let key = String(repeating: "k", count: 5_000)
    for _ in 0..<40 { store.hub.create(stream: 1, request: .init(key)) }
    store.write([WatchedStore.put(key)])
    #expect(store.hub.statistics.pendingEvents == 40)
  }

  @Test(arguments: [1, 500])
  func watchersOfSingleKeysShareOnePassOverALargeRevision(streams: Int) {
    var store = store(revisions: 1, keys: 1) { $0.bytesPerStreamMax = 200 }
    store.write((0..<500).map { WatchedStore.put("\($0)") })
    for stream in 0..<streams { store.hub.openStream(id: UInt64(2 + stream)) }
    for number in 0..<500 {
      store.hub.create(stream: UInt64(2 + number % streams), request: .init("\(number)", from: 3))
    }
    let (passes, batches) = catchUp(&store)
    #expect(passes == 1 && batches.count == 500)
  }

  @Test func aPassServesOneWatcherOfAWholeLargeRevision() {
    var store = store(revisions: 1, keys: 1) { $0.bytesPerStreamMax = 200 }
    store.write((0..<500).map { WatchedStore.put("\($0)") })
    for _ in 0..<5 { store.hub.create(stream: 1, request: .init("0", to: ":", from: 3)) }
    #expect(catchUp(&store).passes == 5)
  }

  @Test func watchersOfOneKeyGetFewResponsesInBoundedPasses() {
    var store = store(revisions: 100, keys: 1) { $0.bytesPerStreamMax = 20_000 }
    for stream in UInt64(2)...201 {
      store.hub.openStream(id: stream)
      store.hub.create(stream: stream, request: .init("0", from: 2))
    }
    let (passes, batches) = catchUp(&store)
    #expect(passes > 10)
    #expect(batches.map(\.events.count).reduce(0, +) == 20_000)
    // Five passes of the smallest size cover the history.
    #expect(batches.count <= 200 * 5)
  }

  @Test func newWatchersFromTheBeginningDoNotStarveOneUnderWay() {
    var store = store(revisions: 2_000, keys: 2_000)
    store.hub.create(stream: 1, request: .init("1999", from: 2))
    for _ in 0..<100 {
      store.catchUpOnce()
      store.hub.create(stream: 1, request: .init("none", from: 2))
    }
    #expect(store.take().lines.contains("events 0 @2001: +1999/2001"))
  }

  @Test func catchingUpOutrunsWritesThatAreLargerThanAPass() {
    var store = store(revisions: 1_000, keys: 1)
    store.hub.create(stream: 1, request: .init("0", from: 2))
    for _ in 0..<10 {
      store.writeMany(100, key: "0")
      while store.catchUpOnce(), store.hub.isCatchUpOverdue {}
      _ = store.take()
    }
    #expect(!store.hub.hasUnsynced)
  }
}
