import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusCompatibility
import ApusConfiguration
import ApusDataDirectory
import ApusHTTP
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor

/// A running member of the `autopilot` layer, as its slow protocols see it. Each entry counts as one
/// revision. A world runs on one thread, so nothing is sent.
struct SimulatedMemberHost: PeerGuardHost, AutopilotHost, AppliedState, @unchecked Sendable {
  let process: SimulatedProcess
  let member: Machine.Member
  let owner: WALMetadata

  private var world: AutopilotWorld { process.world }
  private var machine: Machine { process.machine }

  var configuration: MemberConfiguration { process.configuration }
  var metrics: DamageMetrics { machine.metrics.damage }
  var store: any AppliedState { self }

  var raft: RaftCore.Status {
    var status = member.core.status
    status.unfitToLead = member.unfitToLead
    return status
  }

  var applied: LogIndex { lineage.index }
  var revision: Int64 { Int64(applied) }
  var lineage: Lineage { member.lineage }
  var membership: Membership { member.membership }
  var sizeInUseBytes: Int64 { 0 }

  var valueDamage: ValueDamage? {
    machine.data?.damagedValue.map { _ in
      ValueDamage(count: 1, newest: .corrupted(file: "values", detail: ""), hasIntactPeer: false)
    }
  }

  func send(_ input: RaftInput) {
    process.later {
      switch input {
      case .messages(let messages): try world.step(messages, machine, member)
      case .unfitToLead(let members): member.unfitToLead = members
      case .handOverNow(let successor), .handOver(let successor):
        world.note(machine, "transfers the leadership to \(successor.hex)")
        member.core.transferLeader(to: successor)
        try world.deliverEffects(machine, member)
      default: break
      }
    }
  }

  func hash(at revision: Int64, linearizable: Bool) -> MemberHash? {
    let entries = machine.data?.entries.prefix(Int(revision)).filter { $0.kind == .normal } ?? []
    let hash = entries.reduce(UInt32(0)) { CRC32C.extend($0, $1.data) }
    return MemberHash(
      hash: KeyValueHash(hash: hash, revision: revision, compactRevision: 0), current: self.revision
    )
  }

  func digest(at index: LogIndex) -> UInt32? { nil }

  // MARK: - Leaving

  func save(_ contradiction: Contradiction) { machine.data?.contradiction = contradiction }

  func keepStore(through index: LogIndex, before snapshot: LogIndex) {
    preconditionFailure("the leaders of this layer send no snapshots")
  }

  func stop(for damage: Damage) throws -> Never { try end { try world.stop(machine, for: damage) } }

  func exit(_ reason: String) throws -> Never { try end { world.exit(machine, reason) } }

  func rejoinOrExit(_ cause: RejoinCause) throws -> Never {
    try end { world.rejoin(machine, cause) }
  }

  private func end(_ event: @escaping AutopilotWorld.Event) throws -> Never {
    process.later(event)
    throw CancellationError()
  }

  // MARK: - Autopilot

  var observation: Observation {
    world.planted(
      Observation(raft, cluster: owner.clusterID, membership, applied: (applied, lineage.term)))
  }

  var isDamaged: Bool { valueDamage != nil }
  var lacksDiskSpace: Bool { false }
  var isStoreStalled: Bool { false }
  func measureFreeBytes() -> Int64? { nil }
  var processorTime: Duration { .zero }
  func takeSyncTime() -> Duration? { member.syncTimer.take() }
  func roundTrip(to peer: MemberID) -> Duration? { member.roundTrips[peer]?.min() }

  func announceMove(to successor: MemberID, cause: String) {}

  func propose(_ change: MembershipChange, checkedAt index: LogIndex) {
    process.later { try world.propose(change, checkedAt: index, machine, member) }
  }
}

extension SimulatedMemberHost: PublisherHost {
  var ownVersion: ReportedVersion { .release(machine.release) }

  func propose(_ announcement: EncodedAnnouncement) async throws -> Bool {
    let (id, deadline) = (process.random(), process.now + configuration.requestTimeout)
    member.announcements.insert(id)
    process.later { try world.propose(announcement, id: id, process, member) }
    while member.announcements.contains(id), process.now < deadline {
      try await process.sleep(for: configuration.heartbeatInterval)
    }
    return member.announcements.remove(id) == nil
  }

  func published() {
    member.core.published()
    member.isServing = true
  }

  /// The simulated network admits every release.
  func excludeOlderPeers(_ isOn: Bool) {}
}

extension SimulatedMemberHost: ServingDisk {
  var journal: RepairJournal { RepairJournal() }
  var lastScrub: Int64? { nil }
  func scrub() -> WALError? { checkWAL() }
  func checkWAL() -> WALError? { machine.data?.walError }

  var damagedRecords: [Revision] { machine.data?.damagedValue.map { [$0.revision] } ?? [] }

  func mend(with copies: [RecordCopy]) -> [Revision] {
    guard let value = machine.data?.damagedValue, value.isMendable,
      copies.contains(where: { $0.revision == value.revision })
    else { return [] }
    machine.data?.damagedValue = nil
    return [value.revision]
  }

  func rereadValues() {}
  func recordMending() { world.note(machine, "has mended a value") }
  func note(hasIntactPeer: Bool) {}
  func markDivergence() {}
  func hasSpaceForRepair(of store: any AppliedState) -> Bool { !machine.isDiskFull }

  func respond(to wanted: RecordExchange.Wanted, _ lineage: Lineage) -> PeerResponse {
    RecordExchange.response(to: wanted, lineage) { revisions, _ in
      revisions.filter { !damagedRecords.contains($0) }.map { RecordCopy(revision: $0, record: []) }
    }
  }

  /// The body is the number under which the world keeps the snapshot.
  func respond(to piece: RepairRequest.Piece, of member: MemberID) -> PeerResponse {
    guard let data = machine.data else { return PeerResponse(status: 409, text: "no files") }
    world.snapshots.append(data)
    let headers = [
      HTTPField(RepairEndpoint.sizeHeader, "8"),
      HTTPField(RepairEndpoint.termHeader, "\(raft.term)"),
    ]
    return PeerResponse(
      status: 200, headers: HTTP1Headers(headers),
      body: UInt64(world.snapshots.count - 1).bigEndianBytes)
  }
}
