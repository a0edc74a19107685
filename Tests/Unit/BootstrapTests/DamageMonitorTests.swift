import ApusBase
import ApusConfiguration
import ApusObservability
import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor
import Testing

@testable import ApusIntegrity

/// Follower 1 and its files, beside two healthy peers that cannot mend a value.
private final class Scene: SteppedMember, IntegrityHost, AppliedState, ServingDisk, KinSource,
  ProtocolRuntime, @unchecked Sendable
{
  var valueDamage: ValueDamage?
  var walDamage: WALError?
  var hasSpace = true
  private(set) var hasAnnouncedLeaving = false
  private(set) var leftFor: Damage.Kind?
  private var response: PeerResponse?
  private lazy var monitor = DamageMonitor(host: self, disk: self, kin: self, runtime: self)

  func start() {
    spawn { try await self.monitor.run() }
    wait()
  }

  func wait() { for _ in 0..<10 { passTime() } }

  /// A peer asks back before it answers.
  func send(_ query: PeerQuery) async -> Result<PeerResponse, PeerError> {
    guard query.path == RepairEndpoint.condition,
      let peer = peers().first(where: { $0.peerURLs == [query.url] }),
      var condition = MemberCondition(
        peerJSON: await monitor.respond(path: query.path, body: query.body).body)
    else { return .failure(.timeout) }
    if condition.isLeaving { hasAnnouncedLeaving = true }
    (condition.id, condition.hasLeader, condition.canDonate) = (peer.id, true, true)
    (condition.wantsRepair, condition.isLeaving) = (false, false)
    return .success(PeerResponse(json: condition))
  }

  func statusOfSnapshot(for member: MemberID = 2, of cluster: ClusterID = 9) -> Int? {
    var request = RepairRequest(cluster: cluster, member: member)
    request.piece = RepairRequest.Piece(transfer: 1, offset: 0, indexMin: 0)
    let body = request.peerJSON
    spawn { self.response = await self.monitor.respond(path: RepairEndpoint.snapshot, body: body) }
    settle()
    return response?.status
  }

  let membership = Membership(
    members: (1...3).map { MemberRecord(id: $0, peerURLs: ["http://m\($0):2380"]) }, removed: [])
  let lineage = Lineage(index: 10, term: 2)
  let (applied, revision, sizeInUseBytes): (LogIndex, Int64, Int64) = (10, 5, 0)
  var store: any AppliedState { self }
  func peers() -> [MemberRecord] { membership.members.filter { $0.id != 1 } }
  func send(_ input: RaftInput) {}
  func hash(at revision: Int64, linearizable: Bool) -> MemberHash? { nil }
  func digest(at index: LogIndex) -> UInt32? { nil }
  func stop(for damage: Damage) throws -> Never {
    leftFor = damage.kind
    throw CancellationError()
  }

  let journal = RepairJournal()
  let lastScrub: Int64? = nil
  let damagedRecords = [Revision(main: 5)]
  func scrub() -> WALError? { walDamage }
  func checkWAL() -> WALError? { walDamage }
  func hasSpaceForRepair(of store: any AppliedState) -> Bool { hasSpace }
  func rereadValues() {}
  func mend(with copies: [RecordCopy]) -> [Revision] { [] }
  func recordMending() {}
  func note(hasIntactPeer: Bool) {}
  func markDivergence() {}
  func respond(to wanted: RecordExchange.Wanted, _ lineage: Lineage) -> PeerResponse {
    PeerResponse(status: 200, text: "records")
  }
  func respond(to piece: RepairRequest.Piece, of member: MemberID) -> PeerResponse {
    PeerResponse(status: 200, text: "snapshot")
  }
}

@Suite struct DamageMonitorTests {
  private let scene: Scene
  private let damagedValue = ValueDamage(
    count: 1, newest: .corrupted(file: "values", detail: ""), hasIntactPeer: true)

  init() throws { scene = try Scene() }

  @Test func aMemberServesUntilItsDiskHasSpaceForTheRepair() {
    (scene.valueDamage, scene.hasSpace) = (damagedValue, false)
    scene.start()
    #expect(scene.leftFor == nil && !scene.hasAnnouncedLeaving)
    scene.hasSpace = true
    scene.wait()
    #expect(scene.leftFor == .values)
  }

  /// Otherwise two members could leave at once. A rejoin needs no space beforehand.
  @Test func aMemberTellsItsPeersBeforeItLeaves() {
    scene.configuration.membership = .auto
    (scene.walDamage, scene.hasSpace) = (.corrupt(file: "wal", offset: 0, reason: ""), false)
    scene.start()
    #expect(scene.leftFor == .wal && scene.hasAnnouncedLeaving)
  }

  @Test func onlyAnIntactStoreIsSentAndOnlyToMembers() {
    #expect(scene.statusOfSnapshot() == 200)
    #expect(scene.statusOfSnapshot(for: 4) == 403)
    #expect(scene.statusOfSnapshot(of: 8) == 412)
    (scene.valueDamage, scene.hasSpace) = (damagedValue, false)
    scene.start()
    #expect(scene.statusOfSnapshot() == 409)
  }

  /// In an idle cluster, no donor gets any further than the member that asks.
  @Test(arguments: [(LogIndex(10), 200), (11, 409)])
  func aDonorMustHaveReachedTheWantedEntry(index: LogIndex, status: Int) throws {
    let directory = "/tmp/apus-donor-\(UInt64.random(in: 0 ... .max))"
    defer { try? Directory.removeAll(directory) }
    let backend = try Backend.create(directory: directory, options: BackendOptions(noSync: true))
    try backend.commit(WriteBatch(), consistentIndex: 10, term: 2)
    let piece = RepairRequest.Piece(transfer: 1, offset: 0, indexMin: index)
    let donor = SnapshotDonor(backend, host: scene, runtime: scene)
    let response = donor.assumeIsolated { $0.respond(to: piece, of: 2) }
    #expect(response.status == status)
  }
}
