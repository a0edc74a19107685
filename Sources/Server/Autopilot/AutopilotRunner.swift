package import ApusBase
package import ApusConfiguration
package import ApusObservability
package import ApusPeerTransport
package import RaftActor

/// The running member around an ``AutopilotRunner``.
package protocol AutopilotHost: DelayMeter {
  var configuration: MemberConfiguration { get }
  var raft: RaftCore.Status { get }
  var observation: Observation { get }
  var isDamaged: Bool { get }
  /// Whether the store's last commit has failed for lack of space.
  var lacksDiskSpace: Bool { get }
  /// Whether the store takes no more writes, because its disk has hung for a request timeout.
  var isStoreStalled: Bool { get }
  /// See ``LeaderFitness/freeBytes``. It does not return while a file system hangs.
  func measureFreeBytes() async -> Int64?
  func send(_ input: RaftInput)
  /// Tells operators why the leadership is about to move.
  func announceMove(to successor: MemberID, cause: String)
  func propose(_ change: MembershipChange, checkedAt index: LogIndex)
}

/// The actor around ``Autopilot``: observes the member, exchanges reports, and passes decisions to
/// Raft. It runs in manual mode too, because any leader must honour the priorities of others.
package actor AutopilotRunner: ProtocolActor {
  package nonisolated let runtime: any ProtocolRuntime
  private let host: any AutopilotHost
  private let metrics: AutopilotMetrics
  private let electionTimeout: Duration
  private let pollTimeout: Duration
  private let handsOver: Bool
  private let needsRepair: @Sendable () -> Bool
  private var slowness: SlownessMonitor
  private var isComparing = false
  private var autopilot: Autopilot
  private var obstacles: ObstacleLog
  private var fitness = LeaderFitness()
  private var objection: String?
  private var measurementDeadline = Instant.never
  private var lacksSpaceUntil = Instant.zero

  /// - Parameter needsRepair: whether the member has damage that it cannot mend while it serves.
  package init(
    _ settings: AutopilotSettings, host: any AutopilotHost, metrics: AutopilotMetrics,
    runtime: any ProtocolRuntime, needsRepair: @escaping @Sendable () -> Bool
  ) {
    self.runtime = runtime
    self.host = host
    self.metrics = metrics
    self.needsRepair = needsRepair
    (electionTimeout, pollTimeout) = (settings.electionTimeout, settings.pollTimeout)
    handsOver = settings.handsOver
    autopilot = Autopilot(settings: settings)
    slowness = SlownessMonitor(settings, host: host, metrics: metrics, log: runtime.log)
    obstacles = ObstacleLog(metrics: metrics, log: runtime.log)
  }

  package func run() async throws {
    let interval = host.configuration.heartbeatInterval
    try await withThrowingDiscardingTaskGroup { tasks in
      tasks.addTask { try await self.measureDisks() }
      while true {
        try await runtime.sleep(for: interval)
        checkFitness()
        if slowness.measure(after: interval, now: runtime.now), !isComparing {
          tasks.addTask { try await self.compare() }
        }
        let observation = observe()
        let output = autopilot.step(observation, now: runtime.now)
        if autopilot.unfitToLead != host.raft.unfitToLead {
          host.send(.unfitToLead(autopilot.unfitToLead))
        }
        obstacles.note(autopilot.waiting)
        for url in output.polls {
          tasks.addTask {
            try await self.poll(url, observation, timeout: self.host.configuration.requestTimeout)
          }
        }
        switch output.action {
        case .change(let change): propose(change, checkedAt: observation.applied)
        case .move(let move): begin(move)
        case nil: break
        }
      }
    }
  }

  /// Serves ``Report/path``.
  package func respond(to body: Bytes) -> PeerResponse {
    let observation = observe()
    if let report = Report(json: body) {
      autopilot.received(report, now: runtime.now)
    }
    return PeerResponse(json: autopilot.report(observation))
  }

  package func shutdownBegan() { fitness.isShuttingDown = true }

  /// The leader is about to stop or to be removed. Returns false if there is no successor.
  package func replaceLeader() -> Bool {
    guard let move = autopilot.replaceLeader(observe(), now: runtime.now) else { return false }
    begin(move)
    return true
  }

  package func writeLacksSpace() { lacksSpaceUntil = runtime.now + electionTimeout * 10 }

  /// A write has found the disk full. Returns false if this member stays the leader, whose full disk
  /// must stop the cluster's writes.
  package func escapeFullDisk() async throws -> Bool {
    checkFitness()
    let deadline = runtime.now + electionTimeout
    while true {
      let roomy = try await pollVoters().count { $0.member?.pilot?.hasSpace == true }
      let observation = observe()
      if let move = autopilot.reviewLeadership(observation, now: runtime.now) { begin(move) }
      guard observation.isLeader, !autopilot.leadership.isHandingOver(now: runtime.now)
      else { return true }
      // A new leader still lacks its followers' progress, and its first step drops their reports.
      guard handsOver, roomy >= observation.quorum, runtime.now < deadline else { return false }
      try await runtime.sleep(for: host.configuration.heartbeatInterval)
    }
  }

  private func compare() async throws {
    isComparing = true
    defer { isComparing = false }
    let own = slowness.noticeable
    try await pollVoters()
    let observation = host.observation
    let reports = autopilot.reports(observation)
    let others = observation.view.voters.compactMap { reports.member($0)?.pilot }
    slowness.show(Comparison(own, observation, others: others))
  }

  private func measureDisks() async throws {
    while true {
      measurementDeadline = runtime.now + electionTimeout * 10
      fitness.freeBytes = await host.measureFreeBytes()
      measurementDeadline = .never
      try await runtime.sleep(for: electionTimeout)
    }
  }

  private func checkFitness() {
    fitness.isDamaged = host.isDamaged
    fitness.isOrWasSlow =
      slowness.cause != nil || autopilot.leadership.isOnProbation(now: runtime.now)
    fitness.isStoreStalled = host.isStoreStalled
    fitness.isDiskUnresponsive = runtime.now > measurementDeadline
    fitness.hasRefusedWrite = host.lacksDiskSpace || runtime.now < lacksSpaceUntil
    metrics.isDiskFull.set(fitness.hasRefusedWrite)
    let isStalled = fitness.isStoreStalled || host.raft.isWALStalled
    metrics.isDiskHung.set(isStalled && !fitness.hasRefusedWrite)
    guard fitness.objection != objection else { return }
    objection = fitness.objection
    guard let objection else { return log.info("this member is fit to lead again") }
    log.warn("the leadership will not be moved to this member", ("reason", objection))
  }

  private func observe() -> Observation {
    var observation = host.observation
    observation.canLead = fitness.objection == nil
    observation.hasSpace = !fitness.isDiskFull
    observation.isStoreStalled = fitness.isStoreStalled
    observation.needsRepair = needsRepair()
    slowness.addMeasurements(to: &observation)
    return observation
  }

  /// Returns the reports of the other voters that have responded.
  @discardableResult
  private func pollVoters() async throws -> [Report] {
    let observation = observe()
    let urls = observation.view.voters.filter { $0.id != observation.id }.flatMap(\.peerURLs)
    return try await urls.concurrentCompactMap {
      try await self.poll($0, observation, timeout: self.pollTimeout)
    }
  }

  @discardableResult
  private func poll(_ url: String, _ observation: Observation, timeout: Duration) async throws
    -> Report?
  {
    let report = try await runtime.exchange(
      autopilot.request(observation), with: url, timeout: timeout)
    autopilot.responded(report, at: url, now: runtime.now)
    return report
  }

  private func begin(_ move: LeadershipMove) {
    let (successor, cause) = (move.successor, move.reason.rawValue)
    host.announceMove(to: successor, cause: cause)
    switch move.reason {
    case .departure: return host.send(.handOverNow(to: successor))
    case .leaving, .priority, .distance:
      log.info(
        "moving the leadership to a preferred member", ("to", successor.hex), ("cause", cause))
    case .stalledWAL, .stalledStore, .damage, .fullDisk, .slowWAL, .slowness:
      log.warn(
        "handing over the leadership to a healthier member", ("to", successor.hex), ("cause", cause)
      )
    }
    metrics.changes.series("transfer").increment()
    // A follower asks an etcd leader for the leadership.
    host.send(successor == host.raft.id ? .handOverNow(to: successor) : .handOver(to: successor))
  }

  private func propose(_ change: MembershipChange, checkedAt index: LogIndex) {
    let (kind, member, reason) =
      switch change {
      case .add(let member, _): ("add", member, "it has asked to join")
      case .promote(let member): ("promote", member, "it has caught up")
      case .remove(let member, let reason): ("remove", member, reason.rawValue)
      }
    log.info(
      "changing the membership", ("change", kind), ("member-name", member.name),
      ("member-id", member.id.hex), ("is-learner", member.isLearner), ("reason", reason))
    metrics.changes.series(kind).increment()
    host.propose(change, checkedAt: index)
  }
}
