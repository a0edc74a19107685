import ApusBase
import Testing

@testable import RaftActor

@Suite struct ServingLearnerTests {
  /// Member 1 leads. Member 2 votes, and member 3 is a learner.
  private func makeGroup(serves: Bool) -> CoreGroup {
    var group = CoreGroup([])
    for id in [1, 2, 3] as [MemberID] {
      group.add(id, members: [1, 2], learners: [3]) {
        $0.servesAsLearner = serves
        $0.announcesCommitLazily = true
      }
    }
    group.elect(1)
    group.tick(1)
    return group
  }

  @Test(arguments: [true, false])
  func onlyAServingLearnerForgetsASilentLeader(serves: Bool) {
    var group = makeGroup(serves: serves)
    group.sent = []
    group.tick(3, times: 9)
    #expect(group.core(3).leader == 1)
    group.tick(3, times: 10)
    #expect(group.core(3).leader == (serves ? 0 : 1))
    #expect(group.sent.isEmpty && group.core(3).term == group.core(1).term)
    group.tick(1)
    #expect(group.core(3).leader == 1)
  }

  @Test func itsWatchersCostTheLeaderNoMessages() {
    var group = makeGroup(serves: true)
    for id in [2, 3] as [MemberID] { _ = group.with(id) { $0.observed() } }
    _ = group.with(1) { $0.propose([[1]]) }
    group.settle()
    #expect(group.applied(2) == [1] && group.applied(3) == [])
    _ = group.with(1) { $0.announceCommit() }
    group.settle()
    #expect(group.applied(3) == [1])
  }
}
