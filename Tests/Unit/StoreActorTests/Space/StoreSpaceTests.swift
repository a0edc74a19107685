import ApusActors
import ApusBase
import ApusStorage
import ApusTestSupport
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// A store under `--space-policy=auto`, with what the compactor makes of its state.
struct StoreSpaceTests {
  private static let quota: Int64 = 4 << 20
  private static let value = String(repeating: "v", count: 100_000)

  /// One tick, and the compaction that it leads to.
  private func tick(_ harness: StoreHarness, _ schedule: inout CompactionSchedule) throws {
    harness.now += 300_000_000
    harness.store.inbox.send(.tick)
    harness.settle()
    while !harness.endRests().isEmpty { harness.settle() }
    let status = harness.store.status
    guard !status.space.isCompacting else { return }
    let target = schedule.makeRoom(
      now: .at(harness.now), revision: status.revision, compacted: status.space.compactRevision,
      shortage: status.space.shortage, useful: status.space.usefulRevision)
    guard let target else { return }
    try harness.apply(.compaction, Etcdserverpb_CompactionRequest.with { $0.revision = target })
    schedule.finished(now: .at(harness.now), succeeded: true)
    harness.settle()
    while harness.record.compactionPauses > 0 {
      harness.endPauses()
      harness.settle()
    }
  }

  @Test func historyMakesRoomForEver() throws {
    let harness = try StoreHarness(quotaBytes: Self.quota)
    var schedule = CompactionSchedule(policy: .off, now: 0)
    for _ in 0..<400 {
      let id = try harness.put("key", Self.value)
      harness.settle()
      #expect(harness.failure(id) == nil)
      try tick(harness, &schedule)
      harness.forget()
    }
    #expect(harness.backend.sizeBytes < 2 * Self.quota)
    let space = harness.store.status.space
    // As much history stays as fits.
    #expect(space.compactRevision < harness.store.status.revision - 5)
  }

  @Test func liveDataNearTheQuotaCausesFewCompactions() throws {
    let harness = try StoreHarness(quotaBytes: Self.quota)
    var schedule = CompactionSchedule(policy: .off, now: 0)
    for number in 0..<40 { try harness.put("key\(number)", Self.value) }
    var compactRevisions: Set<Int64> = []
    // Twice the twentieth of the quota that is worth a compaction.
    for _ in 0..<100 {
      let id = try harness.put("changing", String(Self.value.prefix(4_500)))
      harness.settle()
      #expect(harness.failure(id) == nil)
      try tick(harness, &schedule)
      compactRevisions.insert(harness.store.status.space.compactRevision)
    }
    #expect((2...4).contains(compactRevisions.count))
  }

  @Test func whatLivesFillsTheQuotaAndLeavesRoomWhenItGoes() throws {
    let harness = try StoreHarness(quotaBytes: Self.quota)
    var schedule = CompactionSchedule(policy: .off, now: 0)
    var stored = 0
    for number in 0..<200 {
      let id = try harness.put("key\(1000 + number)", Self.value)
      harness.settle()
      if harness.failure(id) != nil { break }
      stored += 1
      try tick(harness, &schedule)
    }
    #expect(stored >= 35 && stored < 60)
    let alarm = Etcdserverpb_AlarmRequest.with {
      $0.action = .activate
      $0.memberID = StoreHarness.member
      $0.alarm = .nospace
    }
    try harness.apply(.alarm, alarm)
    try harness.apply(.deleteRange, Etcdserverpb_DeleteRangeRequest.with("key1000", "key1020"))
    for _ in 0..<5 { try tick(harness, &schedule) }
    let space = harness.store.status.space
    #expect(space.alarmIsRaised && space.usedBytes < Self.quota / 10 * 9)
  }
}
