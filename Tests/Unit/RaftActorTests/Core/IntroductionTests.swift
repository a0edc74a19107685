import ApusBase
import Testing

@testable import RaftActor

@Suite struct IntroductionTests {
  private func newMember() -> RaftCore {
    makeCore(1, members: [1, 2, 3], hardState: HardState(term: Term.founding), entries: log(1)) {
      ($0.session, $0.isNew, $0.introduction, $0.preVote) = (1, true, [7], false)
    }
  }

  private func heartbeat(from leader: MemberID, term: Term) -> Message {
    Message(kind: .heartbeat, to: 1, from: leader, term: term, rejectHint: 1)
  }

  @Test func itWaitsForTheSyncOfTheTermAndPrecedesTheFirstResponseToEachLeader() throws {
    var core = newMember()
    for leader: MemberID in [2, 3] {
      core.step(heartbeat(from: leader, term: leader))
      core.step(heartbeat(from: leader, term: leader))
      let effects = try #require(take(&core))
      #expect(effects.sendNow.isEmpty)
      #expect(
        effects.sendAfterSync.map(\.kind) == [.proposal, .heartbeatResponse, .heartbeatResponse])
      #expect(effects.sendAfterSync.first?.to == leader)
      #expect(effects.sendAfterSync.first?.entries.map(\.data) == [[7]])
    }
  }

  @Test func itPrecedesTheResponseInATermThatIsDurable() throws {
    var core = newMember()
    core.step(Message(kind: .vote, to: 1, from: 2, term: 2, logTerm: 1, index: 1))
    core.persisted(try #require(take(&core)).sequence)
    core.step(heartbeat(from: 2, term: 2))
    #expect(take(&core)?.sendNow.map(\.kind) == [.proposal, .heartbeatResponse])
  }

  @Test func aDefeatedCandidateFirstSyncsAnEntryOfTheLeader() throws {
    var core = newMember()
    core.becomeCandidate(isTransfer: false)
    core.persisted(try #require(take(&core)).sequence)
    core.step(heartbeat(from: 2, term: 2))
    let early = try #require(take(&core))
    #expect((early.sendNow + early.sendAfterSync).map(\.kind) == [.heartbeatResponse])
    let entries = [Entry(term: 2, index: 2, data: [])]
    core.step(
      Message(kind: .append, to: 1, from: 2, term: 2, logTerm: 1, index: 1, entries: entries))
    #expect(take(&core)?.sendAfterSync.map(\.kind) == [.proposal, .appendResponse])
  }

  @Test func aLeaderAppendsItOnceItsFirstEntryIsDurable() throws {
    var core = newMember()
    core.becomeCandidate(isTransfer: false)
    core.persisted(try #require(take(&core)).sequence)
    core.step(Message(kind: .voteResponse, to: 1, from: 2, term: 2))
    let first = try #require(take(&core))
    #expect(first.entries.map(\.data) == [[]])
    core.persisted(first.sequence)
    #expect(take(&core)?.entries.map(\.data) == [[7]])
  }

  @Test(arguments: [(Term.founding, RaftCore.Role.preCandidate), (2, .candidate)])
  func aRestartedFounderNeedsPreVotesUntilItHasAnEntryOfALeader(lastTerm: Term, role: RaftCore.Role)
  {
    var core = makeCore(
      1, members: [1, 2, 3], hardState: HardState(term: 2), entries: log(1, lastTerm)
    ) {
      ($0.isNew, $0.preVote) = (true, false)
    }
    core.campaign()
    #expect(core.role == role)
  }

  @Test(
    arguments: [(nil, .preCandidate), (.heartbeat, .preCandidate), (.vote, .candidate)]
      as [(Message.Kind?, RaftCore.Role)])
  func aFounderOmitsPreVotesOnlyAfterAnElectionWithoutALeader(
    heard: Message.Kind?, role: RaftCore.Role
  ) {
    var core = newMember()
    if let heard { core.step(Message(kind: heard, to: 1, from: 2, term: 2, logTerm: 1, index: 1)) }
    core.campaign()
    #expect(core.role == role)
  }

  @Test func aPublishedMemberOmitsItAndRespondsEarly() throws {
    var core = newMember()
    core.published()
    core.step(heartbeat(from: 2, term: 2))
    let effects = try #require(take(&core))
    #expect(effects.sendNow.map(\.kind) == [.heartbeatResponse])
    #expect(effects.sendAfterSync.map(\.kind) == [.heartbeatResponse])
  }
}
