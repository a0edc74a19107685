import ApusActors
import ApusBase
import ApusTestSupport
import Synchronization
import Testing

@testable import RaftActor

/// Member 1 of three, with everything that it sends or refuses on record.
private final class NodeHarness {
  private final class Record: RaftHost {
    let sent = Mutex<[Message]>([])
    let refused = Mutex<[UInt64]>([])
    let returned = Mutex<[UInt64]>([])
    let written = Mutex<UInt64>(0)
    let announcements = Mutex(0)
    let inbox: Inbox<RaftInput>

    init(_ inbox: Inbox<RaftInput>) { self.inbox = inbox }

    func persist(_ batch: LogBatch) { written.withLock { $0 = batch.sequence } }
    func send(_ messages: [Message]) { sent.withLock { $0 += messages } }
    func proposalsDropped(_ ids: [UInt64], _ reason: RaftCore.DropReason) {
      refused.withLock { $0 += ids }
    }
    func proposalsReturned(_ ids: [UInt64]) {
      if returned.withLock({ $0.isEmpty }) { inbox.send(.resumeProposals(id: 0)) }
      returned.withLock { $0 += ids }
    }
    func proposalsResumed(id: UInt64) {
      let ids = returned.withLock { exchange(&$0, with: []) }.sorted()
      inbox.send(.propose(ids: ids, payloads: ids.map { [UInt8($0)] }))
    }
    func announceLater() { announcements.withLock { $0 += 1 } }
    func fail(_ failure: RaftFailure) -> Never { fatalError("\(failure)") }

    func apply(_ entries: [Entry], synced: LogIndex) {}
    func prepareHandover() { inbox.send(.handoverPrepared) }
    func confirmReads(_ reads: [RaftCore.ReadState]) {}
    func softStateChanged(_ state: RaftCore.SoftState) {}
    func noted(_ notes: [ElectionNote]) {}
    func replaceLeader() {}
    func readEntries(_ request: EntryRequest) {}
    func makeSnapshot(for member: MemberID) {}
    func installSnapshot(_ snapshot: Snapshot) {}
  }

  private let executor = StepExecutor()
  private let record: Record
  private let node: RaftNode

  init() {
    node = RaftNode(
      core: makeCore(1, members: [1, 2, 3]) { $0.announcesCommitLazily = true },
      policy: RaftNode.LogPolicy(
        entriesBetween: 10_000, catchUpEntries: 5000, proposalTicksMax: 20),
      executor: executor)
    record = Record(node.inbox)
    node.start(record)
    executor.run()
  }

  var refused: [UInt64] { record.refused.withLock { $0 } }

  var announcements: Int { record.announcements.withLock { $0 } }

  /// Makes the member lead a group in which member 2 acknowledges what it gets.
  func lead() {
    send(.campaign)
    persist()
    hear(.preVoteResponse, from: 2, term: 1)
    persist()
    hear(.voteResponse, from: 2, term: 1)
    persist()
  }

  func persist() { send(.persisted(record.written.withLock { $0 })) }

  /// A member has everything up to here.
  func acknowledge(_ index: LogIndex, by member: MemberID = 2) {
    send(
      .messages([
        Message(
          kind: .appendResponse, to: 1, from: member, term: 1, index: index,
          context: RaftCore.commitsCanWait)
      ]))
  }

  /// The commits that member 2 was told of.
  var toldCommits: [LogIndex] {
    record.sent.withLock { sent in
      sent.filter { $0.kind == .append && $0.to == 2 }.map(\.commit)
    }
  }

  /// To whom requests were forwarded, in order.
  var forwarded: [MemberID] { receivers(of: .proposal) }

  var forwardedPayloads: [Bytes] {
    record.sent.withLock { $0.filter { $0.kind == .proposal }.flatMap(\.entries).map(\.data) }
  }

  func receivers(of kind: Message.Kind) -> [MemberID] {
    record.sent.withLock { sent in sent.filter { $0.kind == kind }.map(\.to) }
  }

  func send(_ inputs: RaftInput...) {
    for input in inputs { node.inbox.send(input) }
    executor.run()
  }

  func hear(_ kind: Message.Kind, from: MemberID, term: Term) {
    send(.messages([Message(kind: kind, to: 1, from: from, term: term)]))
  }
}

@Suite struct RaftNodeTests {
  /// In the second between the end of a leader and the next election a follower takes requests; handed
  /// to the dead they would be lost, and their callers would wait for five seconds.
  @Test func requestsWaitWhileTheLeaderIsSilent() {
    let harness = NodeHarness()
    harness.hear(.heartbeat, from: 2, term: 1)
    harness.send(.propose(ids: [1], payloads: [[1]]))
    #expect(harness.forwarded == [2])

    harness.send(.unreachable(2), .propose(ids: [2], payloads: [[2]]), .tick)
    #expect(harness.forwarded == [2])

    harness.hear(.heartbeat, from: 3, term: 2)
    #expect(harness.forwarded == [2, 3] && harness.refused.isEmpty)
  }

  @Test func aLeaderThatIsHeardAgainGetsWhatWaited() {
    let harness = NodeHarness()
    harness.hear(.heartbeat, from: 2, term: 1)
    harness.send(.unreachable(2), .propose(ids: [1], payloads: [[1]]))
    // A member that comes back may stand for election; that does not make it the leader.
    harness.hear(.preVote, from: 2, term: 2)
    #expect(harness.forwarded.isEmpty)

    harness.hear(.heartbeat, from: 2, term: 1)
    #expect(harness.forwarded == [2])
    harness.send(.propose(ids: [2], payloads: [[2]]))
    #expect(harness.forwarded == [2, 2])
  }

  @Test func anotherMembersSilenceIsNoReasonToWait() {
    let harness = NodeHarness()
    harness.hear(.heartbeat, from: 2, term: 1)
    harness.send(.unreachable(3), .propose(ids: [1], payloads: [[1]]))
    #expect(harness.forwarded == [2])
  }

  @Test func aProposalDoesNotOvertakeOneThatIsBeingReturned() {
    let harness = NodeHarness()
    harness.send(
      .propose(ids: [1], payloads: [[1]]),
      .messages([Message(kind: .heartbeat, to: 1, from: 2, term: 1)]),
      .propose(ids: [2], payloads: [[2]]))
    #expect(harness.forwardedPayloads == [[1], [2]])
  }

  @Test func proposalsOfAnEarlierTermAreSettledFirst() {
    let harness = NodeHarness()
    harness.lead()
    harness.send(.propose(ids: [1], payloads: [[1]]))
    harness.hear(.heartbeat, from: 2, term: 2)
    harness.send(.propose(ids: [2], payloads: [[2]]))
    #expect(harness.forwardedPayloads.isEmpty)
    var append = Message(kind: .append, to: 1, from: 2, term: 2)
    (append.entries, append.commit) = ([Entry(term: 2, index: 1, data: [])], 1)
    harness.send(.messages([append]))
    harness.persist()
    #expect(harness.forwardedPayloads == [[1], [2]])
  }

  @Test func aCommitThatNoEntriesHaveToldIsAnnouncedWhenItsTimeIsOver() {
    let harness = NodeHarness()
    harness.lead()
    harness.acknowledge(1)
    #expect(harness.announcements == 1 && harness.toldCommits.last == 0)
    harness.send(.announcementDue)
    #expect(harness.toldCommits.last == 1)
  }

  @Test func entriesTellOfACommitInPlaceOfAnAnnouncement() {
    let harness = NodeHarness()
    harness.lead()
    harness.acknowledge(1)
    harness.send(.propose(ids: [1], payloads: [[1]]))
    #expect(harness.toldCommits.last == 1)
    let messages = harness.toldCommits.count
    harness.send(.announcementDue)
    #expect(harness.toldCommits.count == messages)
    // The next commit has a time of its own.
    harness.persist()
    harness.acknowledge(2)
    #expect(harness.announcements == 2)
  }
}
