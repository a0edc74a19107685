package import ApusActors
package import ApusBase
import ApusConfiguration
import ApusDataDirectory
import ApusHTTP
import ApusObservability
package import ApusPeerTransport
import ApusStorage
package import RaftActor
package import StoreActor

package enum DamageInput: Sendable {
  /// One heartbeat interval has passed.
  case tick
  /// A request to a ``RepairEndpoint``.
  case request(PeerRequest)
  case polled(MemberID, PeerCondition)
  case hashed(KeyValueHash?)
  case scrubbed(walDamage: WALError?)
  case walChecked(WALError?)
  /// The numbers of records that a ``MendPass`` has mended, and has not.
  case mendingEnded(mended: Int, left: Int)
  case shutdown
}

/// Looks for damage in a running member, reports it, and takes the member out of service for a
/// repair when the cluster can spare it.
package actor DamageMonitor: InboxActor {
  private static let pollInterval: Duration = .milliseconds(500)

  package nonisolated let executor: any ActorExecutor
  package nonisolated let inbox: Inbox<DamageInput>
  private let configuration: MemberConfiguration
  private let owner: WALMetadata
  private let raft: RaftNode
  private let store: KVStore
  private let peers: PeerTransport
  private let host: any IntegrityHost
  private let donor: SnapshotDonor
  private let mender: RecordMender
  private let scrubber: Scrubber
  private let exportThread: ThreadExecutor
  private let journal: RepairJournal
  private let metrics: DamageMetrics
  private let log: EtcdLogger

  private var values: ValueDamage?
  private var walDamage: WALError?
  private var verdict: HashExchange.Verdict?
  private var exchange: HashExchange
  private var policy: DamagePolicy
  private var obstacles: ObstacleReport
  /// Created for the first scrub.
  private var scrubThread: ThreadExecutor?
  private var scrubDue = Instant.never
  private var walCheckDue = Instant.never
  private var isCheckingWAL = false
  /// The standby would not know that the process was asked to exit.
  private var isShuttingDown = false
  private var pollDue = Instant.zero
  private var appliedAtPoll: LogIndex = 0
  private var poll = PeerPoll<PeerCondition>()
  /// The result of the last complete poll. A peer that asks during the next one must still hear that
  /// this member wants a repair.
  private var hasDonor = true
  /// The last poll found no obstacle. The member announces that during one more poll before it
  /// leaves, so of two such members at least one hears of the other, however late answers arrive.
  private var isLeaving = false

  package init(inbox: Inbox<DamageInput>, host: any IntegrityHost) {
    executor = host.loop
    self.inbox = inbox
    configuration = host.configuration
    owner = host.owner
    raft = host.raft
    store = host.store
    peers = host.peers
    self.host = host
    exportThread = host.exportThread
    metrics = host.metrics
    log = host.log
    donor = SnapshotDonor(host)
    donor.start()
    mender = RecordMender(host, monitor: inbox)
    mender.start()
    scrubber = Scrubber(host)
    journal = RepairJournal(configuration.directory)
    journal.publish(to: metrics)
    exchange = HashExchange(
      member: owner.nodeID, interval: configuration.repair.hashCheckInterval, now: .now)
    policy = DamagePolicy(
      mayMend: configuration.repairAttemptsPerHour > 0, electionTicks: configuration.electionTicks)
    obstacles = ObstacleReport(metrics, log)
    let (interval, lastScrub) = (configuration.repair.scrubInterval, scrubber.lastCompleted)
    metrics.lastScrub.set(lastScrub ?? 0)
    if interval > .zero {
      scrubDue =
        .now
        + Scrubber.firstDelay(interval: interval, lastCompleted: lastScrub, now: WallClock.seconds)
    }
  }

  package func handle(_ input: DamageInput) {
    switch input {
    case .tick: tick()
    case .request(let request): serve(request)
    case .polled(let peer, let condition):
      if poll.record(condition, from: peer), poll.isComplete { pollFinished() }
    case .hashed(let hash): exchange.computed(hash)
    case .scrubbed(let damage):
      scrubDue = .now + configuration.repair.scrubInterval
      // The finding is from the beginning of the scrub, and a mended value may have removed it.
      if damage == nil { report(wal: nil) } else { checkWAL() }
    case .walChecked(let damage):
      (isCheckingWAL, policy.walCheckedAt) = (false, .now)
      report(wal: damage)
    case .mendingEnded(let mended, let left):
      policy.mendingEnded(left: left, now: .now)
      // A large value can share its bytes with the WAL, which may or may not be intact now.
      if mended > 0 { checkWAL() }
    case .shutdown: isShuttingDown = true
    }
  }

  private var isDamaged: Bool { policy.isDamaged }

  private func tick() {
    guard !isShuttingDown else { return }
    let (status, now) = (store.status, Instant.now)
    if status.valueDamage != values { report(values: status.valueDamage) }
    if policy.beginsMending(now: now) { mender.inbox.send(.begin) }
    if !policy.needsRepair { isLeaving = false }
    avoidLeading()
    if now >= scrubDue { scrub() }
    if now >= walCheckDue { checkWAL() }
    if let revision = exchange.tick(
      now: now, position: status.position, storeBytes: status.sizeInUseBytes)
    {
      exchange.tables = exchange.round.flatMap { store.digests.digest(at: $0.index, status) }
      host.read(.hashKV(revision: revision, isComputed: true), linearizable: false) { [inbox] in
        inbox.send(.hashed(MemberHash($0)?.hash))
      }
    }
    if exchange.isOpen || isDamaged, poll.isComplete, now >= pollDue { beginPoll(status) }
  }

  // MARK: - Finding damage

  private func scrub() {
    scrubDue = .never
    do throws(SystemCallError) {
      // The thread is not joined at the end, because a scrub writes nothing that matters.
      if scrubThread == nil { scrubThread = try ThreadExecutor(name: "apus-scrub") }
      scrubThread?.execute { [scrubber, inbox] in inbox.send(.scrubbed(walDamage: scrubber.run())) }
    } catch {
      log.warn("the scrubber cannot start", ("error", "\(error)"))
      scrubDue = .now + configuration.repair.scrubInterval
    }
  }

  private func checkWAL() {
    walCheckDue = .never
    guard !isCheckingWAL else { return }
    isCheckingWAL = true
    exportThread.execute { [scrubber, inbox] in inbox.send(.walChecked(scrubber.checkWAL())) }
  }

  private func report(values damage: ValueDamage?) {
    let isNews = damage?.newest != values?.newest
    values = damage
    policy.hasDamagedValues = damage != nil
    metrics.isDamaged.set(damage != nil || verdict == .diverged)
    metrics.values.set(damage?.count ?? 0)
    guard let damage else { return recovered("the store no longer has damaged values") }
    guard isNews else { return }
    log.error(
      "found a damaged value in the store; requests that need it fail on this member",
      ("damaged-values", damage.count), ("error", "\(damage.newest)"))
  }

  private func report(wal damage: WALError?) {
    walCheckDue = damage == nil ? .never : .now + DamagePolicy.walRecheckInterval
    guard damage != walDamage else { return }
    walDamage = damage
    policy.hasDamagedWAL = damage != nil
    metrics.isWALDamaged.set(damage != nil)
    guard let damage else { return recovered("the member no longer needs the damaged WAL segment") }
    log.error(
      "found damage in the WAL; the member could not restart from it", ("error", "\(damage)"))
  }

  private func recovered(_ message: String) {
    log.info(message)
    guard !isDamaged else { return }
    obstacles.update(nil)
  }

  /// The voters that could take over from a damaged leader.
  private var successors: [MemberID] {
    let status = raft.status
    guard isDamaged, status.role == .leader else { return [] }
    return status.peers.filter { $0.id != status.id && !$0.isLearner && $0.state == .replicate }
      .map(\.id).filter { !status.unfitToLead.contains($0) }
  }

  /// A damaged member could not send a snapshot or old entries to a follower that needs them.
  private func avoidLeading() {
    guard let successor = policy.successor(among: successors) else { return }
    log.warn(
      "transferring leadership because the \(values == nil ? "WAL" : "store") is damaged",
      ("to", successor.hex))
    raft.inbox.send(.transferLeader(to: successor))
  }

  // MARK: - Peers

  private func beginPoll(_ status: StoreStatus) {
    let request = RepairRequest(
      cluster: owner.clusterID, member: owner.nodeID,
      round: exchange.isOpen ? exchange.round : nil)
    (poll, appliedAtPoll) = (PeerPoll(), status.applied)
    let others = status.membership.members.filter { $0.id != owner.nodeID }
    let anyURL = { (urls: [String]) in urls.randomElement() }
    poll.ask(others, choosingURL: anyURL) { [peers, inbox] peer, url in
      peers.get(url, path: RepairEndpoint.condition, body: request.encoded) { result in
        let condition = PeerCondition(try? result.get())
        // The URL may have passed to another member.
        inbox.send(.polled(peer, condition.report?.id ?? peer == peer ? condition : .unknown))
      }
    }
    if poll.isComplete { pollFinished() }
  }

  private func pollFinished() {
    guard !isShuttingDown else { return }
    pollDue = .now + Self.pollInterval
    let voters = store.status.membership.confState.voters
    if let verdict = exchange.polled(
      poll.answers.values.compactMap(\.report), voters: voters.filter { $0 != owner.nodeID },
      now: .now)
    {
      act(on: verdict)
    }
    host.backend.damagedValues.note(
      hasIntactPeer: voters.contains { poll.answers[$0]?.servesAllKeys == true })
    hasDonor = poll.answers.values.contains { $0.report?.canDonate == true }
    if policy.needsRepair { considerRepair(voters: voters) }
  }

  private func serve(_ request: PeerRequest) {
    func refuse(_ status: Int, _ text: String) {
      peers.respond(to: request.id, status: status, text: text)
    }
    guard let asked = RepairRequest(decoding: request.body) else {
      return refuse(400, "error unmarshalling request")
    }
    guard asked.cluster == owner.clusterID else {
      return refuse(412, PeerRefusal.clusterMismatchText)
    }
    let status = store.status
    guard status.membership.members.contains(where: { $0.id == asked.member }) else {
      return refuse(403, "member \(asked.member.hex) is not in the cluster")
    }
    if let round = asked.round { exchange.heard(of: round, now: .now) }
    if request.path == RepairEndpoint.condition {
      peers.respond(
        id: request.id, status: 200, headers: [HTTPField("Content-Type", "application/json")],
        body: condition(status).encoded)
    } else if request.path == RepairEndpoint.records {
      guard let wanted = asked.records else { return refuse(400, "no records were requested") }
      mender.inbox.send(.request(id: request.id, wanted))
    } else if let piece = asked.piece, canDonate {
      donor.inbox.send(.request(id: request.id, from: asked.member, piece))
    } else {
      refuse(canDonate ? 400 : 409, canDonate ? "no piece was requested" : "its store is damaged")
    }
  }

  private var canDonate: Bool { values == nil && verdict != .diverged && verdict != .split }

  private func condition(_ status: StoreStatus) -> MemberCondition {
    MemberCondition(
      id: owner.nodeID, members: status.membership.members, position: status.position,
      sizeBytes: status.sizeInUseBytes, hasLeader: raft.status.leader != 0, canDonate: canDonate,
      wantsRepair: policy.needsRepair && localObstacle == nil, round: exchange.round,
      hash: exchange.own, tables: exchange.tables, isLeaving: isLeaving)
  }

  // MARK: - Repair

  private func act(on verdict: HashExchange.Verdict) {
    let isNew = verdict != self.verdict
    self.verdict = verdict
    metrics.hashesDiffer.set(verdict != .confirmed(differing: []))
    metrics.isDamaged.set(values != nil || verdict == .diverged)
    let revision = ("revision", exchange.round?.revision ?? 0)
    switch verdict {
    case .confirmed(let differing):
      metrics.lastHashCheck.set(WallClock.seconds)
      if !isDamaged { obstacles.update(nil) }
      guard isNew, !differing.isEmpty else { return }
      log.warn(
        "the data of other members differs from the majority's",
        ("member-ids", differing.map(\.hex)), revision)
    case .split:
      guard isNew else { return }
      log.error(
        "the members' data differs, and no majority shows which is right; compare them with "
          + "\"apusctl endpoint hashkv --cluster\", and if those are equal, their leases, users, roles and "
          + "auth revisions",
        revision)
    case .diverged:
      if isNew { log.error("this member's data differs from the majority's", revision) }
      guard configuration.repairAttemptsPerHour > 0 else { return obstacles.update(.disabled) }
      // It would serve wrong data, and the majority that has outvoted it is a quorum.
      do throws(SystemCallError) {
        try StoreReplacement(configuration.directory).markDivergence()
      } catch {
        log.warn("cannot record that the store has diverged", ("error", "\(error)"))
      }
      host.stop(for: Damage.divergence)
    }
  }

  private var localObstacle: RepairObstacle? {
    if walDamage != nil, configuration.membership != .auto { return .walDamaged }
    if let obstacle = journal.obstacle(limit: configuration.repairAttemptsPerHour) {
      return obstacle
    }
    guard walDamage == nil else { return nil }
    do throws(RepairObstacle) {
      try StandbyRepair.requireSpace(
        forStoreOf: store.status.sizeInUseBytes, in: configuration.directory)
    } catch {
      // The standby deletes the files of earlier repairs, once a donor has proved them redundant.
      let kept = KeptFiles(configuration.directory)
      if kept.redundant(beside: store.status.lineage, of: owner.clusterID).isEmpty { return error }
    }
    return hasDonor ? nil : .noDonor
  }

  private func considerRepair(voters: [MemberID]) {
    let obstacle =
      localObstacle
      ?? .toLeaving(owner.nodeID, applied: appliedAtPoll, voters: voters, peers: poll.answers)
    obstacles.update(obstacle)
    let wasAnnounced = isLeaving
    isLeaving = obstacle == nil
    guard isLeaving, !isCheckingWAL else { return }
    switch policy.departure(successors: successors, now: .now) {
    case .wait: break
    case .checkWAL: checkWAL()
    case .leave(let kind):
      guard wasAnnounced else { return }
      let reason = walDamage?.description ?? values?.newest.description
      host.stop(for: Damage(kind: kind, reason: reason ?? ""))
    }
  }
}

extension StoreStatus {
  fileprivate var position: HashRound { HashRound(index: applied, revision: revision) }
}
