import ApusBase
import Testing

@testable import RaftActor

/// Each test takes a message that has an effect, and spoils one thing at a time.
///
/// Member 1 leads the voters 2 and 3 and the learner 4 in term 3. All have committed entries 1 to 3.
@Suite struct MalformedMessageTests {
  private var group = CoreGroup([])

  init() {
    for id: MemberID in 1...4 {
      group.add(id, members: [1, 2, 3], learners: [4], term: 2, entries: log(1, 2))
    }
    group.elect(1)
    group.tick(1)
  }

  /// What a copy of the member does after these messages. Nil if it does nothing.
  private func effects(at id: MemberID, of messages: Message...) -> RaftCore.Effects? {
    var core = group.core(id)
    for message in messages { core.step(message) }
    return take(&core)
  }

  private func expectIgnored(
    _ valid: Message, after changes: [(inout Message) -> Void],
    sourceLocation: SourceLocation = #_sourceLocation
  ) {
    #expect(effects(at: valid.to, of: valid) != nil, sourceLocation: sourceLocation)
    for change in changes {
      var message = valid
      change(&message)
      #expect(
        effects(at: valid.to, of: message) == nil, "\(message)", sourceLocation: sourceLocation)
    }
  }

  @Test func anAppendNeedsItsAddressesAndAnUnbrokenRunOfEntries() {
    let entries = [Entry(term: 3, index: 4), Entry(term: 3, index: 5)]
    expectIgnored(
      Message(kind: .append, to: 2, from: 1, term: 3, logTerm: 3, index: 3, entries: entries),
      after: [
        { $0.to = 3 }, { $0.from = 0 }, { $0.from = 2 }, { $0.term = 0 },
        { $0.entries[0].index = 3 }, { $0.entries[1].index = 6 },
        { $0.entries[0].term = 2 }, { $0.entries[1].term = 4 },
      ])
  }

  @Test(arguments: [Message.Kind.append, .heartbeat])
  func aLeaderFollowsNobodyInItsOwnTerm(kind: Message.Kind) {
    #expect(effects(at: 1, of: Message(kind: kind, to: 1, from: 2, term: 3)) == nil)
  }

  @Test(arguments: [2, 3] as [LogIndex])
  func aLeaderWithAnotherTermAtACommittedIndexStopsTheFollower(index: LogIndex) {
    var follower = group.core(2)
    follower.step(Message(kind: .append, to: 2, from: 1, term: 3, logTerm: 1, index: index))
    #expect(follower.failure == .replacedEntry(index, leader: 1))
  }

  @Test func aSnapshotMustNameItsReceiverInAPlainConfiguration() {
    func isInstalled(_ state: ConfState) -> Bool {
      let snapshot = Snapshot(metadata: SnapshotMetadata(index: 9, term: 3, confState: state))
      let message = Message(kind: .snapshot, to: 2, from: 1, term: 3, snapshot: snapshot)
      return effects(at: 2, of: message)?.snapshot != nil
    }
    #expect(isInstalled(ConfState(voters: [1, 2])))
    #expect(isInstalled(ConfState(voters: [1], learners: [2])))
    #expect(!isInstalled(ConfState(voters: [1, 3])))
    #expect(!isInstalled(ConfState(learners: [2])))
    #expect(!isInstalled(ConfState(voters: [1, 2], votersOutgoing: [3])))
  }

  @Test mutating func onlyAVotersAcknowledgementOfAnExistingEntryCommits() {
    group.drops = { _ in true }
    _ = group.with(1) { $0.propose([[7]]) }
    group.settle()
    func commits(from: MemberID = 2, term: Term = 3, index: LogIndex = 4) -> Bool {
      var leader = group.core(1)
      leader.step(Message(kind: .appendResponse, to: 1, from: from, term: term, index: index))
      return leader.commit == 4
    }
    #expect(commits())
    #expect(!commits(index: 5))
    #expect(!commits(term: 2))
    #expect(!commits(from: 4))
    #expect(!commits(from: 9))
  }

  @Test mutating func onlyTheEchoOfARoundThatHasBegunConfirmsARead() {
    group.drops = { _ in true }
    _ = group.with(1) { $0.readIndex(context: [7]) }
    group.settle()
    func confirms(_ context: Bytes) -> Bool {
      let echo = Message(kind: .heartbeatResponse, to: 1, from: 2, term: 3, context: context)
      return effects(at: 1, of: echo)?.readStates.isEmpty == false
    }
    #expect(confirms(ReadQueue.encode(1)))
    #expect(!confirms(ReadQueue.encode(2)))
    #expect(!confirms([1]))
  }

  @Test func aReadAndItsAnswerHaveOneContext() {
    let context = Entry(term: 0, index: 0, data: [7])
    let messages = [
      Message(kind: .readIndex, to: 1, from: 2, entries: [context]),
      Message(kind: .readIndexResponse, to: 2, from: 1, term: 3, index: 3, entries: [context]),
    ]
    for message in messages {
      expectIgnored(message, after: [{ $0.entries = [] }, { $0.entries.append(context) }])
    }
  }

  @Test func aProposalIsNotSentBackToTheLeader() {
    expectIgnored(
      Message(kind: .proposal, to: 2, from: 3, entries: [Entry(term: 0, index: 0, data: [7])]),
      after: [
        { $0.from = 1 }, { $0.entries = [] },
        { ($0.kind, $0.term, $0.index) = (.numberedProposal, 3, 1) },
      ])
  }

  @Test func theIndexOfAProposalMattersOnlyForAMembershipChange() {
    let entries = [Entry(term: 0, index: 0, data: [7])]
    let proposal = Message(kind: .proposal, to: 1, from: 2, index: 3, entries: entries)
    #expect(effects(at: 1, of: proposal)?.entries == [Entry(term: 3, index: 4, data: [7])])
  }

  @Test func preVotesThatNobodyHasAskedForStartNoElection() {
    let grants = [1, 3].map { Message(kind: .preVoteResponse, to: 2, from: $0, term: 4) }
    #expect(effects(at: 2, of: grants[0], grants[1]) == nil)
  }

  @Test func aMemberThatHearsItsLeaderTakesNoNomination() {
    let nomination = Message(
      kind: .preVoteResponse, to: 2, from: 3, term: 4, context: [1])
    #expect(effects(at: 2, of: nomination) == nil)
  }

  @Test func onlyAnotherVoterCanTakeOver() {
    expectIgnored(
      Message(kind: .transferLeader, to: 1, from: 2, term: 3),
      after: [{ $0.from = 1 }, { $0.from = 4 }, { $0.from = 9 }])
    #expect(effects(at: 2, of: Message(kind: .timeoutNow, to: 2, from: 1, term: 3)) != nil)
    #expect(effects(at: 4, of: Message(kind: .timeoutNow, to: 4, from: 1, term: 3)) == nil)
  }

  @Test mutating func aSnapshotIsSentOnlyIfItIsWantedAndCommittedAndHelps() {
    group.drops = { $0.to == 3 }
    _ = group.with(1) { $0.propose([[7], [8], [9]]) }
    group.settle()
    _ = group.with(1) { $0.compact(through: 5) }
    _ = group.with(1) { $0.reportUnreachable(3) }
    group.drops = { _ in false }
    func isSent(endingAt index: LogIndex) -> Bool {
      var leader = group.core(1)
      let metadata = SnapshotMetadata(index: index, term: 3, confState: leader.confState)
      return leader.snapshotReadyToSend(to: 3, Snapshot(metadata: metadata))
    }
    #expect(!isSent(endingAt: 6))
    group.tick(1)
    #expect(isSent(endingAt: 6))
    #expect(!isSent(endingAt: 3), "the member has that entry")
    #expect(!isSent(endingAt: 7))
  }

  @Test func aStaleRejectionDoesNotSetAProbeBack() {
    var progress = Progress(
      id: 2, isLearner: false, next: 10, recentActive: true,
      configuration: RaftCore.Configuration(id: 1))
    let results = [progress.reject(7, hint: 2), progress.reject(9, hint: 5)]
    #expect(results == [false, true] && progress.next == 6)
    _ = progress.acknowledge(8)
    progress.becomeReplicate()
    let isTaken = progress.reject(8, hint: 2)
    #expect(!isTaken && progress.state == .replicate)
  }
}
