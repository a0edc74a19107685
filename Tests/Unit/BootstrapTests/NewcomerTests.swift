import ApusBase
import ApusStorage
import RaftActor
import StoreActor
import Testing

@testable import ApusBootstrap
@testable import ApusIntegrity

@Suite struct NewcomerTests {
  enum Peer: CaseIterable { case kin, ofOtherCluster, withOtherData, thatListsTheMember }

  private let peers = [2, 3].map { MemberRecord(id: $0, peerURLs: []).peer }

  @Test(arguments: Peer.allCases) func onlyAPeerOfTheSameHistoryIsHeededAtTheStart(peer: Peer) {
    var members = [1, 2, 3].map { MemberRecord(id: $0, peerURLs: ["http://m\($0):2380"]) }
    var start = StartingPoint(
      member: 1, applied: Lineage(index: 3, term: Term.founding),
      Membership(members: members, removed: []), entries: [], commit: 3, told: [])
    #expect(start.urlsToAsk == ["http://m2:2380", "http://m3:2380"])
    let hash = KeyValueHash(hash: 0, revision: 1, compactRevision: 0)
    start.founding = FoundingData(hash: hash, hasLeases: false, fingerprint: 7)

    if peer == .thatListsTheMember { members[0].clientURLs = ["http://m1:2379"] }
    let owner = WALMetadata(nodeID: 3, clusterID: peer == .ofOtherCluster ? 8 : 9)
    let answer = PeerState(
      url: "http://m3:2380", cluster: owner.clusterID, members: members,
      origin: UInt64(peer == .withOtherData ? 6 : 7).hex,
      history: HistoryReport(
        owner: owner, leader: 0, lineage: Lineage(index: 20, term: 2), sizeBytes: 0))
    start.heed([answer], cluster: 9)

    let request = Message(kind: .vote, to: 1, from: 2, term: 3, logTerm: 2, index: 10)
    #expect(start.newcomer?.witness(against: request, lastIndex: 3) == (peer == .kin ? 3 : nil))
  }

  /// The second lineage conflicts with the first report. The third ends before that report begins.
  /// etcd reports none.
  @Test(arguments: [
    (Lineage(index: 10, term: 2), true), (Lineage(index: 11, term: 3), false),
    (Lineage(index: 5, term: 2), false), (nil, false),
  ])
  func reportsThatMayBeOfTwoHistoriesEndTheCaution(other: Lineage?, isCautious: Bool) {
    var newcomer = Newcomer(peers: peers)
    let entry = Entry(term: 5, index: 11, kind: .normal, data: [])
    newcomer.record(Lineage(index: 10, term: 2).following([entry]), of: 3)
    newcomer.record(other, of: 2)
    let heartbeat = Message(kind: .heartbeat, to: 1, from: 2, term: 3)
    #expect((newcomer.witness(against: heartbeat, lastIndex: 3) != nil) == isCautious)
  }

  /// The second request comes from a winner whose first entry has reached nobody.
  @Test(
    arguments: [
      Message(kind: .preVote, to: 1, from: 2, term: 2, logTerm: Term.founding, index: 3),
      Message(kind: .vote, to: 1, from: 2, term: 3, logTerm: 2, index: 4),
      Message(kind: .voteResponse, to: 1, from: 2, term: 2),
      Message(kind: .append, to: 1, from: 2, term: 2),
    ], [(3, true), (4, false)] as [(commit: LogIndex, isFresh: Bool)])
  func aPeerIsExemptUntilItHasCommittedALeadersEntry(
    message: Message, peer: (commit: LogIndex, isFresh: Bool)
  ) {
    let entries = zip(4..., [2, 2, 5]).map { Entry(term: $1, index: $0, kind: .normal, data: []) }
    let history = Lineage(index: 3, term: Term.founding).following(entries)
    var newcomer = Newcomer(peers: peers)
    newcomer.record(history, of: 3)
    newcomer.record(history.prefix(through: peer.commit), of: 2)
    #expect((newcomer.witness(against: message, lastIndex: 4) == nil) == peer.isFresh)
    #expect(newcomer.isFromFirstLeader(message) == (peer.isFresh && message.kind == .append))
  }
}
