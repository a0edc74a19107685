import ApusBase
import Testing

@testable import RaftActor

/// A member's first proposal announces it. Until then, only a leader that has relied on it knows that
/// it has run, and can refuse it if it returns with an empty directory.
@Suite struct FoundingTests {
  @Test func aFoundersProposalDoesNotWaitForTheSyncOfTheTerm() throws {
    var core = makeCore(
      1, members: [1, 2, 3], hardState: HardState(term: Term.founding), entries: log(1))
    core.step(Message(kind: .heartbeat, to: 1, from: 2, term: 2))
    _ = core.propose([[7]])
    let effects = try #require(take(&core))
    #expect(effects.mustSync && effects.sendNow.map(\.kind) == [.proposal])
  }

  @Test(arguments: [true, false]) func aNewMemberRespondsEarlyOnlyOncePublished(isPublished: Bool)
    throws
  {
    var core = makeCore(1, members: [1, 2, 3], hardState: HardState(term: 2), entries: log(1, 2)) {
      ($0.session, $0.isNew) = (1, true)
    }
    if isPublished { core.published() }
    core.step(Message(kind: .heartbeat, to: 1, from: 2, term: 3, rejectHint: core.extensions))
    let effects = try #require(take(&core))
    #expect(effects.sendNow.map(\.kind) == (isPublished ? [.heartbeatResponse] : []))
  }

  /// With an even number of voters, each quorum includes two members that hold the entry.
  @Test(
    arguments: [
      (2, [1, 2], []), (3, [1, 3], [1, 3]), (4, [1, 2, 4], []),
      (5, [1, 2, 5], [1, 2, 5]), (5, [1, 5], []),
    ] as [(Int, [MemberID], [MemberID])])
  func aFormerLeaderRemembersWhoseCopyItReliedOn(
    voters: Int, holders: [MemberID], reliedOn: [MemberID]
  ) {
    var group = CoreGroup(Array(1...MemberID(voters)))
    group.drops = { $0.kind == .append && !holders.contains($0.to) }
    group.elect(1)
    group.drops = { _ in true }
    group.tick(1, times: 25)
    let status = group.core(1).status
    #expect(status.role != .leader && status.peers.filter(\.isReliedOn).map(\.id) == reliedOn)
  }
}
