import ApusActors
import ApusBase
import ApusScheduling
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// Four streams watch five deletions, at revisions 12 to 16, whose values exceed all their windows.
struct SmallPreviousValuesTests {
  private static let valueBytes = 1_000 * 400
  private let harness: StoreHarness
  private var status: StoreStatus { harness.store.status }
  private var heldBytes: Int { harness.store.settings.memory.events.used }

  init() throws {
    harness = try StoreHarness(compactionPause: nil, memory: MemoryBudget(bytes: 1 << 20))
    for number in 1...5 {
      try harness.fill("k\(number)", 200, value: String(repeating: "v", count: 400))
    }
    harness.halfASecond()
    let create = WatchCreate(key: Bytes("k".utf8), rangeEnd: Bytes("l".utf8), prevKV: true)
    harness.store.inbox.send(.watch((1...4).flatMap { [.open($0), .create($0, create)] }))
    for number in 1...4 { try delete(number) }
    harness.settle()
  }

  private func delete(_ number: Int) throws {
    try harness.apply(
      .deleteRange,
      Etcdserverpb_DeleteRangeRequest.with {
        ($0.key, $0.rangeEnd) = (.init("k\(number)".utf8), .init("k\(number):".utf8))
      })
  }

  /// The last deletion is applied in the same batch, so its events are still in the hub.
  private func deleteAndCompact(isPhysical: Bool) throws {
    try delete(5)
    try harness.apply(
      .compaction,
      Etcdserverpb_CompactionRequest.with { ($0.revision, $0.physical) = (16, isPhysical) })
    harness.settle()
  }

  private func countReceivedValues() throws -> Int {
    for delivery in harness.record.deliveries {
      for case .events(let batch) in delivery.outputs {
        delivery.deferred?.complete(batch.events, for: delivery.stream)
      }
    }
    harness.settle()
    return try harness.record.deliveries.reduce(0) { count, delivery in
      guard case .events(let encoded) = delivery.slice else { return count }
      let events = try Etcdserverpb_WatchResponse(serializedBytes: encoded).events
      return count + events.count { $0.prevKv.value.count == 400 }
    }
  }

  @Test func aPhysicalCompactionCopiesThemAtOnceAndForAllStreams() throws {
    try deleteAndCompact(isPhysical: true)
    #expect(status.watch.watchers == 4 && !status.space.isCompacting)
    #expect((Self.valueBytes..<2 * Self.valueBytes).contains(heldBytes))
    #expect(try countReceivedValues() == 4_000)
    harness.readEvents()
    #expect(heldBytes == 0)
  }

  @Test func thoseThatEveryStreamHasGotAreNotCopied() throws {
    for delivery in harness.record.deliveries {
      for case .events(let batch) in delivery.outputs {
        let share = delivery.stream == 2 ? 2 : 1
        delivery.deferred?.complete(
          Array(batch.events.prefix(batch.events.count / share)), for: delivery.stream)
      }
    }
    harness.settle()
    let eventBytes = heldBytes
    try harness.apply(
      .compaction, Etcdserverpb_CompactionRequest.with { ($0.revision, $0.physical) = (15, true) })
    harness.settle()
    #expect((400 * 400..<400 * 520).contains(heldBytes - eventBytes))
  }

  @Test func aCompactionWaitsForADeletionOfItsOwnBatch() throws {
    harness.readEvents()
    try deleteAndCompact(isPhysical: false)
    harness.halfASecond()
    #expect(status.space.isCompacting && heldBytes < 200 * 400)
  }

  @Test(arguments: [false, true]) func anotherCompactionWaitsWhileTheClientsRead(read: Bool) throws
  {
    try deleteAndCompact(isPhysical: false)
    for _ in 0..<58 { harness.halfASecond() }
    #expect(status.space.isCompacting && heldBytes < Self.valueBytes)
    if read { harness.readEvents() }
    for _ in 0..<(read ? 1 : 3) { harness.halfASecond() }
    #expect(status.watch.watchers == 4 && !status.space.isCompacting)
    #expect(try countReceivedValues() == (read ? 0 : 4_000))
  }
}
