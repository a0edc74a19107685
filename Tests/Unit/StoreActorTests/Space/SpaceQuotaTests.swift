import ApusBase
import ApusTestSupport
import Testing

@testable import StoreActor

/// How much may be written, and when history or free pages go.
struct SpaceQuotaTests {
  private static let quota: Int64 = 1_000 << 20
  private static let second: UInt64 = 1_000_000_000

  /// - Parameter history: bytes, spread over revisions 1 to 100.
  private func quota(_ policy: SpacePolicy, history: Int64 = 1) -> SpaceQuota {
    var quota = SpaceQuota(policy: policy, bytes: Self.quota)
    quota.history.observe(superseded: history, revision: 100, compacted: -1, precision: 1)
    return quota
  }

  private func usefulRevision(
    usedMiB: Int64, historyMiB: Int64, _ alarm: SpaceQuota.Alarm, diskLacksMiB: Int64 = 0
  ) -> Int64? {
    var quota = quota(.auto, history: historyMiB << 20)
    quota.diskShortfall = diskLacksMiB << 20
    quota.observe(used: usedMiB << 20, alarm: alarm, isCompacting: false, now: 0)
    return quota.usefulRevision
  }

  @Test func anAlarmCostsHistoryOnlyIfThatClearsIt() {
    #expect(usefulRevision(usedMiB: 300, historyMiB: 200, .own) == nil, "the WAL's disk is full")
    #expect(usefulRevision(usedMiB: 30, historyMiB: 20, .own, diskLacksMiB: 100) == nil)
    #expect(usefulRevision(usedMiB: 300, historyMiB: 200, .own, diskLacksMiB: 100) == 50)
    #expect(usefulRevision(usedMiB: 300, historyMiB: 2, .other) == nil)
    #expect(usefulRevision(usedMiB: 990, historyMiB: 20, .own) == nil)
    #expect(usefulRevision(usedMiB: 910, historyMiB: 20, .own) != nil)
  }

  @Test func withoutHistoryTheQuotaIsFirmAtOnce() {
    var quota = quota(.auto, history: 0)
    quota.observe(used: Self.quota, isCompacting: false, now: 0)
    #expect(quota.left(used: Self.quota) == 0)
  }

  @Test func anOperatorsQuotaIsFirm() {
    let quota = quota(.manual)
    #expect(quota.left(used: Self.quota - 5) == 5)
    #expect(quota.shortage(used: 2 * Self.quota, isUnderAlarm: true) == .none)
    #expect(SpaceQuota(policy: .auto, bytes: nil).left(used: .max) == nil)
  }

  @Test func historyGoesBeforeTheQuotaIsReached() {
    var quota = quota(.auto)
    #expect(quota.shortage(used: Self.quota / 100 * 79, isUnderAlarm: false) == .none)
    #expect(quota.shortage(used: Self.quota / 100 * 81, isUnderAlarm: false) == .near)
    #expect(quota.shortage(used: Self.quota / 100 * 96, isUnderAlarm: false) == .here)
    #expect(quota.shortage(used: 0, isUnderAlarm: true) == .here)
    // Most of it has to stay: the next time is in the middle of what is left.
    quota.compacted(keeping: Self.quota / 100 * 80)
    #expect(quota.shortage(used: Self.quota / 100 * 89, isUnderAlarm: false) == .none)
    #expect(quota.shortage(used: Self.quota / 100 * 91, isUnderAlarm: false) == .near)
  }

  @Test func writesGoOnWhileACompactionMayWinRoom() throws {
    var quota = quota(.auto)
    let used = Self.quota + 1
    quota.observe(used: used, isCompacting: false, now: 0)
    for second in 1..<20 {
      quota.observe(used: used, isCompacting: true, now: .at(UInt64(second) * Self.second))
    }
    #expect(try #require(quota.left(used: used)) > 0)
    // The first may have begun when half of the history was enough.
    quota.compacted(keeping: Self.quota)
    #expect(try #require(quota.left(used: used)) > 0)
    quota.compacted(keeping: Self.quota)
    #expect(try #require(quota.left(used: used)) < 0)
    // Keys were deleted.
    quota.observe(used: Self.quota / 2, isCompacting: false, now: .at(30 * Self.second))
    #expect(try #require(quota.left(used: Self.quota)) > 0)
  }

  @Test func withoutACompactionTheQuotaIsFirmSoon() throws {
    var quota = quota(.auto)
    let used = Self.quota + 1
    quota.observe(used: used, isCompacting: false, now: .at(Self.second))
    quota.observe(used: used, isCompacting: false, now: .at(5 * Self.second))
    #expect(try #require(quota.left(used: used)) > 0)
    quota.observe(used: used, isCompacting: false, now: .at(6 * Self.second))
    #expect(quota.left(used: used) == -1)
  }

  /// Minutes after the start at which space is to be given back, of those asked about.
  private func due(
    _ space: inout FreeSpace, used: Int64 = FreeSpace.bytesMin, position: Int, at minutes: [UInt64]
  ) -> [UInt64] {
    minutes.filter { minute in
      space.isDue(
        fileBytes: FreeSpace.bytesMin * 4, usedBytes: used, position: position,
        now: .at(minute * FreeSpace.turn.nanoseconds))
    }
  }

  @Test func membersGiveSpaceBackInTurns() {
    var (first, second) = (FreeSpace(), FreeSpace())
    #expect(due(&first, position: 0, at: [0, 1]) == [1])
    #expect(due(&second, position: 1, at: [0, 1, 2]) == [2])
    first.ended(succeeded: false, now: .at(FreeSpace.turn.nanoseconds))
    #expect(due(&first, position: 0, at: [3, 5, 10, 11]) == [11])
  }

  @Test func spaceThatIsUsedAgainStays() {
    var space = FreeSpace()
    #expect(due(&space, position: 0, at: [0]) == [])
    // More would be copied than won.
    #expect(due(&space, used: FreeSpace.bytesMin * 3, position: 0, at: [1, 2, 9]) == [])
    #expect(due(&space, position: 0, at: [10, 11]) == [11])
  }
}
