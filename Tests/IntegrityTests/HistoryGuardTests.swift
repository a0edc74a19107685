import ApusBase
import ApusIntegrity
import RaftActor
import Testing

@Suite struct HistoryGuardTests {
  private let own = Lineage(index: 10, term: 2)
  private let heartbeat = Message(kind: .heartbeat, to: 1, from: 2, term: 3)

  private func report(_ lineage: Lineage, of id: MemberID = 2, leader: MemberID = 0)
    -> HistoryReport
  {
    HistoryReport(
      owner: WALMetadata(nodeID: id, clusterID: 9), leader: leader, lineage: lineage, sizeBytes: 0)
  }

  @Test func firstMessagesWaitForTheComparisonButNotForever() {
    var history = HistoryGuard(committed: own, electionTicks: 2)
    let (passes, questions) = (history.admits(heartbeat), history.takeQuestions())
    #expect(!passes && questions == [2])
    let released = [history.tick(leader: 0), history.tick(leader: 0)]
    #expect(released == [[], [heartbeat]])
  }

  @Test func aMemberStopsOnlyIfTheOtherHistoryLeads() {
    var history = HistoryGuard(committed: own, electionTicks: 2)
    let other = Lineage(index: 10, term: 3)
    let ignored = history.answered(2, report(other), applied: own)
    let passes = history.admits(heartbeat)
    let stopped = history.answered(2, report(other, leader: 2), applied: own)
    #expect(ignored == .conflict(isNew: true) && !passes && stopped == .leftBehind)
  }

  @Test func twoOlderCopiesElectNobodyWhileTheCompleteMemberResponds() {
    var history = HistoryGuard(committed: own, electionTicks: 2)
    let request = Message(kind: .preVote, to: 1, from: 2, term: 3, logTerm: 2, index: 10)
    _ = history.answered(2, report(own), applied: own)
    _ = history.answered(3, report(Lineage(index: 20, term: 2), of: 3), applied: own)
    let beside = history.admits(request)
    _ = history.answered(3, nil, applied: own)
    let without = history.admits(request)
    #expect(!beside && without)
  }
}
