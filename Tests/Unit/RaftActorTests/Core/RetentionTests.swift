import ApusBase
import Testing

@testable import RaftActor

@Suite struct RetentionTests {
  /// Entries 2 and on, of 1 MiB each, which share their memory.
  private func group(entries count: Int, without absent: MemberID? = nil) -> CoreGroup {
    var group = CoreGroup([1, 2, 3])
    group.elect(1)
    group.drops = { $0.to == absent }
    let payload = Bytes(repeating: 7, count: 1 << 20 - RaftLog.entryOverhead)
    _ = group.with(1) { $0.propose(Array(repeating: payload, count: count)) }
    group.settle()
    if let absent { _ = group.with(1) { $0.reportUnreachable(absent) } }
    return group
  }

  @Test func littleStaysOfWhatAllHave() {
    let group = group(entries: 40)
    for id in group.ids {
      #expect(group.core(id).lastUnneeded(stored: 41, expired: 0) == 25)
      #expect(group.core(id).lastUnneeded(stored: 41, expired: 30) == 30)
    }
  }

  @Test func anAbsentMemberCostsNeitherMemoryNorDisk() {
    let leader = group(entries: 300, without: 3).core(1)
    #expect(leader.lastExpired(byCount: 30) == 30)
    #expect(leader.lastUnneeded(stored: 200, expired: 0) == 184)
    #expect(leader.walNeededAfter == nil)
  }

  @Test func whatFollowsASnapshotStaysUntilItHasArrived() {
    var group = group(entries: 40, without: 3)
    _ = group.with(1) { $0.compact(through: 10) }
    group.drops = { _ in false }
    group.tick(1)
    #expect(group.snapshotsWanted == [3])
    var leader = group.core(1)
    #expect(leader.lastExpired(byCount: 35) == 1)
    let metadata = SnapshotMetadata(index: 20, term: 1, confState: leader.confState)
    _ = leader.snapshotReadyToSend(to: 3, Snapshot(metadata: metadata, data: []))
    #expect(leader.lastExpired(byCount: 35) == 20)
    var failed = leader
    leader.reportSnapshot(3, succeeded: true)
    #expect(leader.lastExpired(byCount: 35) == 20)
    failed.reportSnapshot(3, succeeded: false)
    #expect(failed.lastExpired(byCount: 35) == 35)
  }
}
