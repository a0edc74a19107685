import ApusBase
import Testing

@testable import RaftActor

@Suite struct FollowerTests {
  /// It has yet to apply the addition of its leader.
  @Test func aFollowerThatKnowsNoOtherVoterCommitsNothingByItself() throws {
    var core = makeCore(1, members: [1])
    core.step(Message(kind: .append, to: 1, from: 2, term: 5, entries: log(5)))
    core.persisted(try #require(take(&core)).sequence)
    #expect(core.durable == 1 && core.commit == 0)
  }

  @Test func entriesThatHaveLeftTheLogMayArriveAgain() {
    var core = makeCore(
      2, members: [1, 2], hardState: HardState(term: 1, commit: 3),
      base: SnapshotMetadata(index: 3, term: 1))
    core.step(Message(kind: .append, to: 2, from: 1, term: 1, entries: log(1, 1, 1)))
    #expect(core.failure == nil && core.commit == 3)
  }

  @Test(arguments: [ConfChange.Kind.addNode, .addLearnerNode])
  func aRefusedChangeAddsNoMember(kind: ConfChange.Kind) {
    var core = makeCore(2, members: [1, 2])
    let state = core.applyConfChange(ConfChange(kind: kind, nodeID: 0))
    #expect(state == ConfState(voters: [1, 2]))
  }
}
