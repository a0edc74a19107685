import ApusBase
import Testing

@testable import RaftActor

/// Syncs take longer than the election timeout of ten ticks.
@Suite struct SlowDiskTests {
  private static let disks = [[21], [11, 11], [0, 21], [30, 0], [100, 100], [0, 0, 30], [0, 9, 30]]

  /// The smallest quorum of a cluster whose other members are dead.
  private func survivors(_ syncTicks: [Int], preVote: Bool) -> CoreGroup {
    var group = CoreGroup([])
    let members = Array(1...MemberID(syncTicks.count * 2 - 1))
    for (id, ticks) in zip(members, syncTicks) {
      group.add(id, members: members) { $0.preVote = preVote }
      group.syncTicks[id] = ticks
    }
    return group
  }

  private func run(_ group: inout CoreGroup, ticks: Int) {
    for _ in 0..<ticks { for id in group.ids { group.tick(id) } }
  }

  @Test(arguments: disks) func theFirstRoundHasAWinner(syncTicks: [Int]) {
    var group = survivors(syncTicks, preVote: true)
    run(&group, ticks: 25 + 3 * (syncTicks.max() ?? 0))
    #expect(group.core(1).commit == 1 && group.core(1).term == 1)
  }

  @Test(arguments: disks) func withoutPreVotesTheRoundsGetLonger(syncTicks: [Int]) {
    var group = survivors(syncTicks, preVote: false)
    run(&group, ticks: 30 * (syncTicks.max() ?? 0))
    #expect(group.core(1).commit > 0)
    #expect(group.cores.values.allSatisfy { $0.electionTimeout < 20 })
  }

  @Test func aMinorityDoesNotBackOff() {
    var group = survivors([0, 0, 0], preVote: false)
    group.drops = { $0.to == 3 || $0.from == 3 }
    run(&group, ticks: 200)
    #expect(group.cores.values.allSatisfy { $0.term > 5 && $0.electionTimeout < 20 })
  }
}
