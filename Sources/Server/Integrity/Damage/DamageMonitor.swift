package import ApusBase
import ApusConfiguration
import ApusDataDirectory
import ApusObservability
package import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor

/// Looks for damage in a running member, reports it, and takes the member out of service for a
/// repair when the cluster can spare it.
package actor DamageMonitor: ProtocolActor {
  private static let pollInterval: Duration = .milliseconds(500)

  package nonisolated let runtime: any ProtocolRuntime
  private let host: any IntegrityHost
  private let disk: any ServingDisk
  private let kin: any KinSource
  private let configuration: MemberConfiguration
  private let owner: WALMetadata
  private let metrics: DamageMetrics
  private let journal: RepairJournal

  private var values: ValueDamage?
  private var walDamage: WALError?
  private var walUnreadableSince: Instant?
  private var verdict: HashExchange.Verdict?
  private var exchange: HashExchange
  private var policy: DamagePolicy
  private var obstacles: ObstacleReport
  private var walCheckDue = Instant.never
  private var isCheckingWAL = false
  private var isPolling = false
  /// The result of the last complete poll. A peer that asks during the next one must still hear that
  /// this member wants a repair.
  private var hasDonor = true
  /// The last poll found no obstacle. The member announces that during one more poll before it
  /// leaves, so of two such members at least one hears of the other, however late answers arrive.
  private var isLeaving = false

  package init(
    host: any IntegrityHost, disk: any ServingDisk, kin: any KinSource, runtime: any ProtocolRuntime
  ) {
    self.runtime = runtime
    self.host = host
    self.disk = disk
    self.kin = kin
    (configuration, owner, metrics) = (host.configuration, host.owner, host.metrics)
    journal = disk.journal
    journal.publish(to: metrics)
    exchange = HashExchange(
      member: owner.nodeID, interval: configuration.repair.hashCheckInterval, now: runtime.now)
    policy = DamagePolicy(
      mayMend: configuration.repairAttemptsPerHour > 0,
      electionTimeout: configuration.electionTimeout)
    obstacles = ObstacleReport(metrics, runtime.log)
  }

  /// Cancel it when a shutdown begins, because the standby would not know that the process was asked
  /// to exit. Whatever waits for a disk or a peer is a child task, and delays nothing else.
  package func run() async throws {
    try await withThrowingDiscardingTaskGroup { tasks in
      tasks.addTask { try await self.scrubPeriodically() }
      while true {
        try await runtime.sleep(for: configuration.heartbeatInterval)
        let (store, now) = (host.store, runtime.now)
        if store.valueDamage != values { report(values: store.valueDamage) }
        if policy.beginsMending(now: now) { tasks.addTask { try await self.mend() } }
        if !policy.needsRepair { isLeaving = false }
        policy.tick(now: now)
        if now >= walCheckDue { tasks.addTask { await self.checkWAL() } }
        if let revision = exchange.tick(
          now: now, position: store.position, storeBytes: store.sizeInUseBytes)
        {
          exchange.tables = exchange.round.flatMap { host.digest(at: $0.index) }
          tasks.addTask { await self.hash(at: revision) }
        }
        if exchange.isOpen || policy.isDamaged, !isPolling {
          isPolling = true
          tasks.addTask { try await self.poll() }
        }
      }
    }
  }

  // MARK: - Finding damage

  private func scrubPeriodically() async throws {
    let (interval, last) = (configuration.repair.scrubInterval, disk.lastScrub)
    metrics.lastScrub.set(last ?? 0)
    var delay = Scrubber.firstDelay(
      interval: interval, lastCompleted: last, now: WallClock.seconds, seed: runtime.random())
    while interval > .zero {
      try await runtime.sleep(for: max(delay, configuration.heartbeatInterval))
      // The finding is from the beginning of the scrub, and a mended value may have removed it.
      if await disk.scrub() == nil { report(wal: nil) } else { await checkWAL() }
      delay = interval
    }
  }

  private func checkWAL() async {
    walCheckDue = .never
    guard !isCheckingWAL else { return }
    isCheckingWAL = true
    report(wal: await disk.checkWAL())
    (isCheckingWAL, policy.walCheckedAt) = (false, runtime.now)
  }

  private func hash(at revision: Int64) async {
    let result = await host.hash(at: revision, linearizable: false)
    exchange.computed(result?.hash)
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
    walCheckDue = damage == nil ? .never : runtime.now + DamagePolicy.walRecheckInterval
    if let damage, damage.isUnreadable {
      if walUnreadableSince == nil {
        log.warn("the scrubber cannot read the WAL, and tries again", ("error", "\(damage)"))
      }
      let since = walUnreadableSince ?? runtime.now
      walUnreadableSince = since
      guard runtime.now - since >= configuration.readErrorTimeout else {
        return walCheckDue = runtime.now + configuration.electionTimeout * 5
      }
    } else {
      walUnreadableSince = nil
    }
    guard damage != walDamage else { return }
    walDamage = damage
    policy.hasDamagedWAL = damage != nil
    metrics.isWALDamaged.set(damage != nil)
    guard let damage else {
      return recovered("the part of the WAL that the member needs is intact again")
    }
    log.error(
      "found damage in the WAL; the member could not restart from it", ("error", "\(damage)"))
  }

  private func recovered(_ message: String) {
    log.info(message)
    if !policy.isDamaged { obstacles.update(nil) }
  }

  /// Such a member should not lead, because it could not send a snapshot or old entries to a follower.
  package var needsRepair: Bool { policy.needsRepair }

  // MARK: - Peers

  /// Asks every peer for its condition, and acts on the result.
  private func poll() async throws {
    if values != nil { await disk.rereadValues() }
    let (applied, timeout) = (host.store.applied, configuration.requestTimeout)
    let body = RepairRequest(
      cluster: owner.clusterID, member: owner.nodeID, round: exchange.isOpen ? exchange.round : nil
    ).peerJSON
    let answers = try await kin.peers().concurrentCompactMap { [runtime] peer in
      let url = runtime.shuffled(peer.peerURLs).first ?? ""
      let condition = PeerCondition(
        try await runtime.get(url, RepairEndpoint.condition, body: body, timeout: timeout))
      // The URL may have passed to another member.
      return condition.report?.id ?? peer.id == peer.id ? (peer.id, condition) : nil
    }
    try Task.checkCancellation()
    let (peers, reports) = (
      Dictionary(uniqueKeysWithValues: answers), answers.compactMap(\.1.report)
    )
    let voters = host.store.membership.confState.voters
    let others = voters.filter { $0 != owner.nodeID }
    if let verdict = exchange.polled(reports, voters: others, now: runtime.now) {
      try act(on: verdict)
    }
    disk.note(hasIntactPeer: others.contains { peers[$0]?.servesAllKeys == true })
    hasDonor = reports.contains(where: \.canDonate)
    if policy.needsRepair {
      try leaveForRepair(
        unless: localObstacle
          ?? .toLeaving(owner.nodeID, applied: applied, voters: voters, peers: peers))
    }
    try await runtime.sleep(for: Self.pollInterval)
    isPolling = false
  }

  /// Serves the ``RepairEndpoint``s.
  package func respond(path: String, body: Bytes) async -> PeerResponse {
    guard let asked = RepairRequest(peerJSON: body) else {
      return PeerResponse(status: 400, text: "error unmarshalling request")
    }
    guard asked.cluster == owner.clusterID else {
      return PeerResponse(status: 412, text: PeerRefusal.clusterMismatchText)
    }
    guard host.store.membership[id: asked.member] != nil else {
      return PeerResponse(status: 403, text: "member \(asked.member.hex) is not in the cluster")
    }
    if let round = asked.round { exchange.heard(of: round, now: runtime.now) }
    switch (path, asked.records, asked.piece) {
    case (RepairEndpoint.condition, _, _): return PeerResponse(json: condition(host.store))
    case (RepairEndpoint.records, let wanted?, _):
      return await disk.respond(to: wanted, host.store.lineage)
    case (RepairEndpoint.snapshot, _, let piece?):
      guard canDonate else { return PeerResponse(status: 409, text: "its store is damaged") }
      return await disk.respond(to: piece, of: asked.member)
    default: return PeerResponse(status: 400, text: "nothing was requested")
    }
  }

  private var canDonate: Bool { values == nil && verdict != .diverged && verdict != .split }

  private func condition(_ status: any AppliedState) -> MemberCondition {
    MemberCondition(
      id: owner.nodeID, members: status.membership.members, position: status.position,
      sizeBytes: status.sizeInUseBytes, hasLeader: host.raft.leader != 0, canDonate: canDonate,
      wantsRepair: policy.needsRepair && localObstacle == nil, round: exchange.round,
      hash: exchange.own, tables: exchange.tables, isLeaving: isLeaving)
  }

  // MARK: - Repair

  /// Fetches the damaged records from peers while the member serves.
  private func mend() async throws {
    let urls = runtime.shuffled(await kin.peers().flatMap(\.peerURLs))
    let pass = try await MendPass(damaged: disk.damagedRecords, peers: urls)
      .run(as: owner, host.store.lineage, timeout: configuration.requestTimeout, runtime) {
        [disk] in await disk.mend(with: $0)
      }
    policy.mendingEnded(left: pass.damaged.count, now: runtime.now)
    guard pass.mendedCount > 0 else { return }
    // A large value can share its bytes with the WAL, which may or may not be intact now.
    walCheckDue = .zero
    await disk.recordMending()
    log.warn(
      "repaired the store with records from other members", ("records", pass.mendedCount),
      ("still-damaged", pass.damaged.count))
  }

  private func act(on verdict: HashExchange.Verdict) throws {
    let isNew = verdict != self.verdict
    self.verdict = verdict
    metrics.hashesDiffer.set(verdict != .confirmed(differing: []))
    metrics.isDamaged.set(values != nil || verdict == .diverged)
    let revision = ("revision", exchange.round?.revision ?? 0)
    switch verdict {
    case .confirmed(let differing):
      metrics.lastHashCheck.set(WallClock.seconds)
      if !policy.isDamaged { obstacles.update(nil) }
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
      disk.markDivergence()
      try host.stop(for: Damage.divergence)
    }
  }

  private var localObstacle: RepairObstacle? {
    if let walDamage, configuration.membership != .auto {
      return walDamage.isUnreadable ? .unreadable(otherwise: .walDamaged) : .walDamaged
    }
    if let obstacle = journal.obstacle(limit: configuration.repairAttemptsPerHour) {
      return obstacle
    }
    guard walDamage == nil else { return nil }
    let store = host.store
    guard disk.hasSpaceForRepair(of: store) else {
      return .noSpace(forStoreOf: store.sizeInUseBytes)
    }
    return hasDonor ? nil : .noDonor
  }

  private func leaveForRepair(unless obstacle: RepairObstacle?) throws {
    obstacles.update(obstacle)
    let wasAnnounced = isLeaving
    isLeaving = obstacle == nil
    guard isLeaving, !isCheckingWAL, runtime.now < walCheckDue else { return }
    switch policy.departure(isLeader: host.raft.role == .leader, now: runtime.now) {
    case .wait: break
    case .checkWAL: walCheckDue = .zero
    case .leave(let kind):
      guard wasAnnounced else { return }
      let reason = walDamage?.description ?? values?.newest.description
      try host.stop(for: Damage(kind: kind, reason: reason ?? ""))
    }
  }
}

extension AppliedState {
  fileprivate var position: HashRound { HashRound(index: applied, revision: revision) }
}
