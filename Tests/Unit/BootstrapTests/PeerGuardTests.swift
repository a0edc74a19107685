import ApusBase
import ApusBootstrap
import ApusConfiguration
import ApusDataDirectory
import ApusHTTP
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor
import Testing

private let own = Lineage(index: 10, term: 2)
private let longer = own.following(
  (11...20).map { Entry(term: 2, index: $0, kind: .normal, data: []) })
private let conflicting = Lineage(index: 10, term: 3)
/// It no longer remembers term 2.
private let distant = Lineage(index: 900, term: 400)
private let heartbeat = Message(kind: .heartbeat, to: 1, from: 2, term: 3)

private func record(_ id: MemberID) -> MemberRecord {
  MemberRecord(id: id, peerURLs: ["http://m\(id):2380"])
}

/// Member 1 and its scripted peers.
private final class Scene: SteppedMember, PeerGuardHost, AppliedState, ProtocolRuntime,
  @unchecked Sendable
{
  var membership = Membership(members: [1, 2, 3].map(record), removed: [])
  var contradiction: Contradiction?
  var founding: FoundingData?
  var hardState = HardState(term: 2, commit: 10)
  var originOfPeers: UInt64?
  /// A peer without a lineage is etcd.
  var peers: [MemberID: (lineage: Lineage?, leader: MemberID)] = [:]
  var listedByPeers = [1, 2, 3].map(record)
  var isNetworkSilent = false
  private(set) var delivered: [Message] = []
  private(set) var hasStopped = false
  private(set) var hasKeptStore = false
  private var belief: Bool?

  lazy var peerGuard = {
    var start = StartingPoint(
      member: 1, applied: own, membership, entries: [], hardState: hardState, told: [])
    start.contradiction = contradiction
    start.founding = founding.map { Founding(of: 1, with: $0, hardState) }
    return PeerGuard(start, host: self, runtime: self)
  }()

  func meet(_ id: MemberID, _ lineage: Lineage?, leader: MemberID = 0) {
    peers[id] = (lineage, leader)
    peerGuard.assumeIsolated { $0.called(by: id, at: record(id).peerURLs, isOfOtherCluster: false) }
    reconnect(id)
  }

  func reconnect(_ id: MemberID) {
    peerGuard.assumeIsolated { $0.examine(id) }
    settle()
  }

  func passes(_ message: Message) -> Bool {
    defer { settle() }
    return peerGuard.assumeIsolated { $0.pass([message]) } == [message]
  }

  func believesRemoval(reportedBy id: MemberID) -> Bool? {
    spawn { self.belief = try await self.peerGuard.removals.believesRemoval(reportedBy: id) }
    settle()
    return belief
  }

  func receive(snapshot: Lineage) {
    spawn { _ = try await self.peerGuard.admits(snapshot: snapshot, from: 2) }
    settle()
  }

  func send(_ query: PeerQuery) async -> Result<PeerResponse, PeerError> {
    while isNetworkSilent { await sleep(for: query.timeout) }
    guard let (id, peer) = peers.first(where: { record($0.key).peerURLs == [query.url] }) else {
      return .failure(.timeout)
    }
    if query.path == "/members" {
      let list = listedByPeers.map { String(decoding: $0.encodedJSON(), as: UTF8.self) }
      let origin = originOfPeers.map { [HTTPField(PeerState.originHeader, $0.hex)] } ?? []
      return .success(
        PeerResponse(
          status: 200, headers: HTTP1Headers([HTTPField("X-Etcd-Cluster-ID", "9")] + origin),
          body: Bytes("[\(list.joined(separator: ","))]".utf8)))
    }
    guard let lineage = peer.lineage else { return .success(PeerResponse(status: 404, text: "")) }
    let owner = WALMetadata(nodeID: id, clusterID: 9)
    return .success(
      PeerResponse(
        json: HistoryReport(owner: owner, leader: peer.leader, lineage: lineage, sizeBytes: 0)))
  }

  var store: any AppliedState { self }
  let (applied, lineage) = (own.index, own)
  let (revision, sizeInUseBytes): (Int64, Int64) = (5, 0)
  let valueDamage: ValueDamage? = nil
  func send(_ input: RaftInput) {
    if case .messages(let messages) = input { delivered += messages }
  }
  func hash(at revision: Int64, linearizable: Bool) -> MemberHash? { nil }
  func digest(at index: LogIndex) -> UInt32? { nil }
  func save(_ contradiction: Contradiction) { self.contradiction = contradiction }
  func keepStore(through index: LogIndex, before snapshot: LogIndex) { hasKeptStore = true }
  func stop(for damage: Damage) throws -> Never { try exit(damage.reason) }
  func rejoinOrExit(_ cause: RejoinCause) throws -> Never { try exit(cause.reason) }
  func exit(_ reason: String) throws -> Never {
    hasStopped = true
    throw CancellationError()
  }
}

@Suite struct PeerGuardTests {
  private let scene: Scene

  init() throws { scene = try Scene() }

  @Test func firstMessagesWaitForTheComparisonButNotForever() {
    scene.isNetworkSilent = true
    #expect(!scene.passes(heartbeat) && scene.delivered.isEmpty)
    scene.passTime()
    #expect(scene.delivered == [heartbeat])
  }

  @Test func aStrangerIsIgnoredUntilItHasAQuorum() {
    scene.meet(2, conflicting)
    #expect(!scene.passes(heartbeat) && !scene.hasStopped)
    scene.meet(3, Lineage(index: 10, term: 4))
    #expect(!scene.hasStopped)
    scene.meet(3, conflicting)
    #expect(scene.hasStopped)
    #expect(
      scene.contradiction == Contradiction(term: 2, peerURLs: ["http://m2:2380", "http://m3:2380"]))
  }

  @Test(arguments: [("http://m1:2380", true), ("http://copy:2380", false)])
  func aQuorumStopsOnlyTheMemberThatItLists(url: String, stops: Bool) throws {
    scene.configuration.advertisePeerURLs = [try EtcdURL(url)]
    scene.meet(2, conflicting, leader: 2)
    #expect(scene.hasStopped == stops)
  }

  @Test(arguments: [nil, distant])
  func anEmptiedFirstMemberNeedsNoLineageToSeeItsCluster(lineage: Lineage?) {
    scene.membership = Membership(members: [record(1)], removed: [])
    scene.meet(2, lineage)
    #expect(!scene.passes(heartbeat) && !scene.hasStopped)
    scene.meet(3, lineage)
    #expect(scene.hasStopped)
  }

  @Test func aVoterDoesNotYieldToACopyFromBeforeItsPromotion() {
    scene.listedByPeers = [
      MemberRecord(id: 1, peerURLs: record(1).peerURLs, isLearner: true), record(2),
    ]
    scene.meet(2, conflicting, leader: 2)
    #expect(!scene.hasStopped)
  }

  @Test func membersThatAreAQuorumDoNotYieldBeforeTheirElection() {
    scene.meet(3, own)
    scene.meet(2, conflicting, leader: 2)
    #expect(!scene.hasStopped)
  }

  @Test func afterAContradictionAPeerMustShowItsLineage() {
    scene.contradiction = Contradiction(term: 2, peerURLs: [])
    scene.reconnect(2)
    #expect(!scene.passes(heartbeat))
    scene.meet(2, nil)
    #expect(!scene.passes(heartbeat))
    scene.meet(2, longer)
    #expect(scene.passes(heartbeat))
  }

  @Test func allPeersRunApusOnlyIfEachHasShownIt() {
    func allRunApus() -> Bool { scene.peerGuard.assumeIsolated { $0.allPeersRunApus } }
    scene.meet(2, own)
    #expect(!allRunApus())
    scene.meet(3, own)
    scene.peers = [:]
    scene.reconnect(3)
    #expect(allRunApus())
    scene.meet(3, nil)
    #expect(!allRunApus())
  }

  @Test(arguments: [(false, 7, true), (true, 7, false), (true, 8, true)] as [(Bool, UInt64, Bool)])
  func aFounderWithALeaderMayBeListedButStillComparesData(
    hasLeader: Bool, origin: UInt64, stops: Bool
  ) {
    let empty = KeyValueHash(hash: 0, revision: 1, compactRevision: 0)
    scene.founding = FoundingData(hash: empty, hasLeases: false, fingerprint: 7)
    scene.originOfPeers = origin
    scene.listedByPeers[0].clientURLs = ["http://m1:2379"]
    if hasLeader { scene.peerGuard.assumeIsolated { $0.foundLeader() } }
    scene.meet(2, own)
    scene.meet(3, own)
    #expect(scene.hasStopped == stops)
  }

  @Test(arguments: [(7, false), (8, true)] as [(UInt64, Bool)])
  func theSameHoldsAfterARestart(origin: UInt64, stops: Bool) {
    scene.hardState.hasMetLeader = true
    aFounderWithALeaderMayBeListedButStillComparesData(
      hasLeader: false, origin: origin, stops: stops)
  }

  @Test(arguments: [(1, 2, false), (1, 1, true), (0, 2, true)] as [(MemberID, Int, Bool)])
  func onlyAFounderThatMayHaveLedMayBeListedProvisionally(vote: MemberID, urls: Int, stops: Bool) {
    let empty = KeyValueHash(hash: 0, revision: 1, compactRevision: 0)
    scene.founding = FoundingData(hash: empty, hasLeases: false, fingerprint: 7)
    (scene.originOfPeers, scene.hardState.vote) = (7, vote)
    scene.listedByPeers[0].clientURLs = Array(repeating: "http://m1:2379", count: urls)
    scene.meet(2, own)
    #expect(scene.hasStopped == stops)
  }

  @Test func twoOlderCopiesElectNobodyWhileTheCompleteMemberResponds() {
    let request = Message(kind: .preVote, to: 1, from: 2, term: 3, logTerm: 2, index: 10)
    scene.meet(2, own)
    scene.meet(3, longer)
    #expect(!scene.passes(request))
    scene.peers[3] = nil
    scene.reconnect(3)
    #expect(scene.passes(request))
  }

  @Test(arguments: [
    (longer, false, false), (Lineage(index: 20, term: 2), true, false), (distant, true, false),
    (conflicting, false, true),
  ])
  func aSnapshotIsCoveredUnknownOrContradicted(snapshot: Lineage, keeps: Bool, stops: Bool) {
    scene.receive(snapshot: snapshot)
    #expect(scene.hasKeptStore == keeps && scene.hasStopped == stops)
  }

  @Test(arguments: [(Term(2), true), (1, false)])
  func aContradictionHoldsUntilTheMemberCommitsInALaterTerm(term: Term, stops: Bool) {
    scene.contradiction = Contradiction(term: term, peerURLs: [])
    scene.receive(snapshot: distant)
    #expect(scene.hasStopped == stops)
  }
}

@Suite struct RemovalReportTests {
  private let forced = own.following([
    Entry(term: 3, index: 11, kind: .configurationChange, data: [])
  ])

  @Test(arguments: [false, true])
  func aLearnerIsBelievedOnlyIfAQuorumWroteItsLog(isForced: Bool) throws {
    let scene = try Scene()
    scene.membership.reconcile(ConfState(voters: [1, 2], learners: [3]))
    scene.peers[3] = (isForced ? forced : longer, 3)
    #expect(scene.believesRemoval(reportedBy: 3) == !isForced)
  }

  @Test(arguments: [false, true])
  func aStartingMemberYieldsToAForcedVoterUnlessTheOthersServe(hasLeader: Bool) throws {
    let scene = try Scene()
    scene.peers = [2: (own, hasLeader ? 2 : 0), 3: (forced, 3)]
    #expect(scene.believesRemoval(reportedBy: 3) == !hasLeader)
  }

  @Test(arguments: [false, true])
  func etcdIsBelievedIfTheOthersAgree(isListed: Bool) throws {
    let scene = try Scene()
    scene.peers = [2: (nil, 0), 3: (nil, 0)]
    if !isListed { scene.listedByPeers.removeFirst() }
    #expect(scene.believesRemoval(reportedBy: 3) == !isListed)
  }
}
