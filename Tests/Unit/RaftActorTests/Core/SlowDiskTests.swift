import ApusBase
import Testing

@testable import RaftActor

/// Syncs take longer than the election timeout of ten ticks.
@Suite struct SlowDiskTests {
  private static let disks = [
    [21], [11, 11], [0, 21], [30, 0], [100, 100], [0, 0, 30], [0, 9, 30],
  ]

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

  @Test func aTransferWaitsForSlowDisksUnderLoad() {
    var group = CoreGroup([1, 2, 3])
    group.elect(1)
    group.syncTicks = [1: 30, 2: 30, 3: 30]
    for tick in 0..<160 {
      _ = group.with(1) { $0.propose([[1]]) }
      if tick == 60 { _ = group.with(1) { $0.transferLeader(to: 3) } }
      run(&group, ticks: 1)
    }
    #expect(group.core(3).role == .leader && group.core(3).term == 2)
  }

  /// Member 1 has handed over to member 2 and exited, while member 3 still syncs the new term.
  private func afterHandover(syncTicks: Int, etcd: MemberID? = nil) -> CoreGroup {
    var group = CoreGroup([1, 2, 3]) {
      ($0.session, $0.maxApplyAheadTicks) = ($0.id == etcd ? nil : $0.id, 70)
    }
    group.elect(1)
    group.syncTicks = [1: 1, 3: syncTicks]
    _ = group.with(1) { $0.transferLeader(to: 2) }
    group.settle()
    group.tick(1)
    #expect(group.core(1).leader == 2 && group.core(2).commit == 1)
    (group.cores[1], group.sent) = (nil, [])
    return group
  }

  @Test(arguments: [15, 25, 60]) func aSuccessorWaitsForAVoterThatSyncsItsTerm(syncTicks: Int) {
    var group = afterHandover(syncTicks: syncTicks)
    run(&group, ticks: syncTicks - 1)
    let early = group.sent.filter { $0.from == 3 }
    #expect(!early.isEmpty && early.allSatisfy { $0.term == 1 })
    run(&group, ticks: 2)
    #expect(group.core(2).role == .leader && group.core(2).term == 2 && group.core(2).commit == 2)
  }

  @Test func aSuccessorDoesNotWaitForAHungVoter() {
    var group = afterHandover(syncTicks: 1000)
    run(&group, ticks: 90)
    #expect(group.core(2).role != .leader)
  }

  @Test func etcdGetsNoResponseInAnEarlierTerm() {
    var group = afterHandover(syncTicks: 15, etcd: 2)
    run(&group, ticks: 9)
    #expect(!group.sent.contains { $0.from == 3 })
  }

  @Test func aVoterThatSyncsTheTermConfirmsReads() {
    var group = CoreGroup([1, 2, 3]) { $0.session = $0.id }
    group.elect(1)
    group.syncTicks = [3: 25]
    _ = group.with(1) { $0.transferLeader(to: 2) }
    group.settle()
    group.cores[1] = nil
    _ = group.with(2) { $0.readIndex(context: [1]) }
    run(&group, ticks: 1)
    #expect(group.core(3).durableTerm == 1 && group.readStates[2]?.map(\.context) == [[1]])
  }

  @Test func aVoterThatSyncsALaterTermConfirmsNoReadOfTheOldLeader() {
    var group = CoreGroup([1, 2, 3]) { $0.session = $0.id }
    group.elect(1)
    group.syncTicks = [3: 25]
    _ = group.with(1) { $0.transferLeader(to: 2) }
    group.drops = { $0.kind != .timeoutNow && Set([$0.from, $0.to]) == [1, 2] }
    group.settle()
    #expect(group.core(3).term == 2 && group.core(3).durableTerm == 1)
    #expect(group.core(1).role == .leader)
    _ = group.with(1) { $0.readIndex(context: [1]) }
    run(&group, ticks: 40)
    #expect(group.readStates[1] == [])
  }

  @Test func aDelayedResponseOfAnEarlierTermIsNoSignOfLife() {
    var group = afterHandover(syncTicks: 1000)
    group.cores[3] = nil
    for _ in 0..<10 {
      group.queue.append(Message(kind: .heartbeatResponse, to: 2, from: 3, term: 1))
      group.tick(2)
    }
    #expect(group.core(2).role != .leader)
  }

  @Test(arguments: [true, false]) func theReserveRunsOutOnlyIfOthersCommit(othersCommit: Bool) {
    var group = CoreGroup([1, 2, 3]) { ($0.maxApplyAheadBytes, $0.maxApplyAheadTicks) = (500, 20) }
    group.elect(1)
    group.syncTicks = [1: 100, 2: othersCommit ? 0 : 100]
    let reserves = [(1, 2), (500, 2), (1, 10), (1, 10)].map { bytes, ticks in
      _ = group.with(1) { $0.propose([Bytes(repeating: 1, count: bytes)]) }
      run(&group, ticks: ticks)
      return group.core(1).status.reserve
    }
    let course: [RaftCore.Reserve] = [
      .available, .full(isDraining: true), .full(isDraining: false), .timedOut,
    ]
    #expect(reserves == course.map { othersCommit ? $0 : .available })
  }

  @Test func aTransferToADeadMemberDoesNotWaitForSlowDisks() {
    var group = CoreGroup([1, 2, 3])
    group.elect(1)
    group.syncTicks = [1: 30, 2: 30]
    group.drops = { $0.to == 3 || $0.from == 3 }
    _ = group.with(1) { $0.propose([[1]]) }
    run(&group, ticks: 25)
    _ = group.with(1) { $0.transferLeader(to: 3) }
    run(&group, ticks: 10)
    #expect(group.core(1).role == .leader && group.core(1).transferee == 0)
  }

  @Test func aMembershipChangeEndsTheReserveOfAHungWAL() {
    var group = CoreGroup([1, 2, 3]) { $0.maxApplyAheadBytes = .max }
    group.elect(1)
    group.syncTicks = [1: 100]
    let change = ConfChange(kind: .addLearnerNode, nodeID: 4).encoded()
    _ = group.with(1) { $0.proposeConfChange(change) }
    run(&group, ticks: 15)
    #expect(group.core(1).status.reserve == .full(isDraining: false))
  }

  /// The first member has missed changes of the membership, so it hears no quorum and cannot win.
  @Test(arguments: [true, false]) func aMemberThatHasBackedOffIsNotOutrun(isKnown: Bool) {
    for stale in stride(from: 10 as MemberID, through: 400, by: 10) {
      var group = CoreGroup([])
      let current = stale + 1
      let former = [stale, stale + 2, stale + 3] + (isKnown ? [current] : [])
      group.add(stale, members: former, term: 1) { $0.preVote = false }
      group.add(current, members: [stale, current], term: 1, entries: log(1)) { $0.preVote = false }
      _ = group.with(current) {
        $0.backoff.heard(stale)
        $0.backoff.beginRound(voters: 2)
      }
      group.tick(stale, times: 100)
      run(&group, ticks: 600)
      #expect(group.core(stale).leader == current)
    }
  }

  @Test(arguments: [[25, 25, 25], [15, 15, 25, 25, 35]])
  func withoutPreVotesASplitVoteEnds(syncTicks: [Int]) {
    var group = CoreGroup(Array(1...MemberID(syncTicks.count))) { $0.preVote = false }
    group.syncTicks = Dictionary(uniqueKeysWithValues: zip(group.ids, syncTicks))
    run(&group, ticks: 1500)
    #expect(group.core(1).commit > 0)
  }

  @Test func aMinorityDoesNotBackOff() {
    var group = survivors([0, 0, 0], preVote: false)
    group.drops = { $0.to == 3 || $0.from == 3 }
    run(&group, ticks: 200)
    #expect(group.cores.values.allSatisfy { $0.term > 5 && $0.electionTimeout < 20 })
  }
}
