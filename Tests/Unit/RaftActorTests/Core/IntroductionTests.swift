import ApusBase
import Testing

@testable import RaftActor

@Suite struct IntroductionTests {
  private func newMember(
    _ state: HardState = HardState(term: Term.founding), entries: [Entry] = log(1)
  ) -> RaftCore {
    makeCore(1, members: [1, 2, 3], hardState: state, entries: entries) {
      ($0.session, $0.isNew, $0.preVote) = (1, true, false)
      $0.introduction = .init(plain: [7], provisional: [6])
    }
  }

  private func heartbeat(from leader: MemberID, term: Term) -> Message {
    Message(kind: .heartbeat, to: 1, from: leader, term: term, rejectHint: 1)
  }

  /// Each follower forwards its own ID, in one of the two kinds of proposal.
  private func electAndForward(_ core: inout RaftCore) throws -> RaftCore.Effects {
    core.campaign()
    core.persisted(try #require(take(&core)).sequence)
    core.step(Message(kind: .voteResponse, to: 1, from: 2, term: core.term))
    for (follower, kind): (UInt8, Message.Kind) in [(2, .proposal), (3, .numberedProposal)] {
      core.step(
        Message(
          kind: kind, to: 1, from: MemberID(follower), term: core.term, index: 1,
          entries: [Entry(term: 0, index: 0, data: [follower])]))
    }
    return try #require(take(&core))
  }

  /// The payloads of the entries that go to member 2.
  private func replicated(_ effects: RaftCore.Effects?) -> [Bytes] {
    (effects?.sendNow ?? []).filter { $0.to == 2 }.flatMap(\.entries).map(\.data)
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

  @Test func aDefeatedCandidateFirstSyncsThatItHasMetALeader() throws {
    var core = newMember()
    core.campaign()
    core.persisted(try #require(take(&core)).sequence)
    core.step(heartbeat(from: 2, term: 2))
    let effects = try #require(take(&core))
    #expect(effects.mustSync)
    #expect(effects.hardState == HardState(term: 2, vote: 1, hasMetLeader: true))
    #expect(effects.sendNow.isEmpty)
    #expect(effects.sendAfterSync.map(\.kind) == [.proposal, .heartbeatResponse])
    core.persisted(effects.sequence)
    core.step(heartbeat(from: 2, term: 2))
    #expect(take(&core)?.sendNow.map(\.kind) == [.heartbeatResponse])
  }

  @Test func responsesDoNotOvertakeItWhenAnEarlierSyncMakesTheTermDurable() throws {
    var core = newMember()
    core.step(Message(kind: .vote, to: 1, from: 2, term: 2, logTerm: 1, index: 1))
    let vote = try #require(take(&core))
    core.step(heartbeat(from: 2, term: 2))
    #expect(take(&core)?.sendAfterSync.map(\.kind) == [.proposal, .heartbeatResponse])
    core.persisted(vote.sequence)
    core.step(heartbeat(from: 2, term: 2))
    #expect(take(&core)?.sendNow == [])
  }

  @Test func aFollowersRegularAnnouncementWaitsForTheMarkToo() throws {
    var core = newMember(HardState(term: 2, vote: 1))
    core.step(heartbeat(from: 2, term: 2))
    _ = take(&core)
    var proposer = Proposer(ticksMax: 10)
    proposer.propose([1], [[8]], to: &core, nil)
    let effects = try #require(take(&core))
    #expect(effects.sendNow.isEmpty)
    #expect(effects.sendAfterSync.map(\.kind) == [.numberedProposal])
  }

  @Test func aFirstLeaderSendsTheProvisionalFormAtOnceAheadOfForwardedProposals() throws {
    var core = newMember()
    #expect(replicated(try electAndForward(&core)) == [[], [6], [2], [3]])
  }

  @Test func aLeaderWithAnEntryOfAnEarlierLeaderSendsThePlainForm() throws {
    var core = newMember(HardState(term: 2), entries: log(1, 2))
    #expect(replicated(try electAndForward(&core)) == [[], [7], [2], [3]])
  }

  @Test func aFirstLeaderThatIsElectedAgainSendsThePlainForm() throws {
    var core = newMember()
    _ = try electAndForward(&core)
    core.step(Message(kind: .appendResponse, to: 1, from: 2, term: 3))
    #expect(replicated(try electAndForward(&core)) == [[], [7], [2], [3]])
  }

  @Test(arguments: [(.heartbeat, true), (.vote, false)] as [(Message.Kind, Bool)])
  func aLoneVoteAfterARestartKeepsWhetherItHasMetALeader(heard: Message.Kind, hasMet: Bool) throws {
    var core = newMember()
    core.step(Message(kind: heard, to: 1, from: 2, term: 2, logTerm: 1, index: 1))
    core = newMember(try #require(take(&core)?.hardState))
    core.campaign()
    #expect(take(&core)?.hardState == HardState(term: 3, vote: 1, hasMetLeader: hasMet))
  }

  @Test func aPublishedFounderWritesTheHardStateOfEtcd() throws {
    var core = newMember(HardState(term: 2, hasMetLeader: true))
    core.published()
    #expect(take(&core)?.hardState == HardState(term: 2))
  }

  @Test func theMarkIsEncodedInTheHardState() throws {
    let state = HardState(term: 2, vote: 1, commit: 3, hasMetLeader: true)
    #expect(state.encoded() == [0x08, 2, 0x10, 1, 0x18, 3, 0xd0, 0x3e, 1])
    #expect(state.encodedCount == 9)
    #expect(try HardState(decoding: state.encoded()) == state)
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
