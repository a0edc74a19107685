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
  /// See ``LeaderFitness/freeBytes``. It does not return while a file system hangs.
  func measureFreeBytes() async -> Int64?
  func send(_ input: RaftInput)
  func propose(_ change: MembershipChange)
}

/// The actor around ``Autopilot``: observes the member, exchanges reports, and passes decisions to
/// Raft. It runs in manual mode too, because any leader must honour the priorities of others.
package actor AutopilotRunner: ProtocolActor {
  package nonisolated let runtime: any ProtocolRuntime
  private let host: any AutopilotHost
  private let metrics: AutopilotMetrics
  private let electionTimeout: Duration
  private let slowness: SlownessMonitor
  private var autopilot: Autopilot
  private var obstacles: ObstacleLog
  private var fitness = LeaderFitness()
  private var objection: String?
  private var measurementDeadline = Instant.never
  private var lacksSpaceUntil = Instant.zero

  package init(
    _ settings: AutopilotSettings, host: any AutopilotHost, metrics: AutopilotMetrics,
    runtime: any ProtocolRuntime
  ) {
    self.runtime = runtime
    self.host = host
    self.metrics = metrics
    electionTimeout = settings.electionTimeout
    autopilot = Autopilot(settings: settings)
    slowness = SlownessMonitor(settings, host: host, metrics: metrics, runtime: runtime)
    obstacles = ObstacleLog(metrics: metrics, log: runtime.log)
  }

  package func run() async throws {
    let interval = host.configuration.heartbeatInterval
    try await withThrowingDiscardingTaskGroup { tasks in
      tasks.addTask { try await self.measureDisks() }
      while true {
        try await runtime.sleep(for: interval)
        checkFitness()
        if isComparisonDue(after: interval) { tasks.addTask { _ = try await self.compare() } }
        if autopilot.isDormant, objection == nil { continue }
        let observation = observe()
        let output = autopilot.step(observation, now: runtime.now)
        if autopilot.unfitToLead != host.raft.unfitToLead {
          host.send(.unfitToLead(autopilot.unfitToLead))
        }
        obstacles.note(autopilot.waiting)
        for url in output.polls { tasks.addTask { try await self.poll(url, observation) } }
        switch output.action {
        case .change(let change): propose(change)
        case .transferLeadership(let successor): transferLeadership(to: successor)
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

  /// Raft has handed the leadership over by itself, because the WAL has stalled.
  package func gaveWay() { slowness.assumeIsolated { $0.gaveWay() } }

  package func writeLacksSpace() { lacksSpaceUntil = runtime.now + electionTimeout * 10 }

  /// A write has found the disk full. Returns false if this member stays the leader, whose full disk
  /// must stop the cluster's writes.
  package func escapeFullDisk() async throws -> Bool {
    checkFitness()
    return try await compare() || host.raft.role != .leader
  }

  private func isComparisonDue(after interval: Duration) -> Bool {
    let isDiskFull = fitness.isDiskFull
    return slowness.assumeIsolated { $0.measure(after: interval, isDiskFull: isDiskFull) }
  }

  private func compare() async throws -> Bool {
    try await slowness.compare(
      isDiskFull: fitness.isDiskFull, sending: autopilot.request(observe()))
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
    fitness.isOrWasSlow = slowness.assumeIsolated { $0.isOrWasSlow }
    fitness.isDiskUnresponsive = runtime.now > measurementDeadline
    fitness.hasRefusedWrite = host.lacksDiskSpace || runtime.now < lacksSpaceUntil
    metrics.isDiskFull.set(fitness.hasRefusedWrite)
    guard fitness.objection != objection else { return }
    objection = fitness.objection
    guard let objection else { return log.info("this member is fit to lead again") }
    log.warn("the leadership will not be moved to this member", ("reason", objection))
  }

  private func observe() -> Observation {
    var observation = host.observation
    observation.canLead = fitness.objection == nil
    observation.hasSpace = !fitness.isDiskFull
    observation.delays = slowness.assumeIsolated { $0.delays }
    return observation
  }

  private func poll(_ url: String, _ observation: Observation) async throws {
    let report = try await runtime.exchange(
      autopilot.request(observation), with: url, timeout: host.configuration.requestTimeout)
    autopilot.responded(report, at: url, now: runtime.now)
  }

  private func transferLeadership(to successor: MemberID) {
    log.info("moving the leadership to a preferred member", ("to", successor.hex))
    metrics.changes.series("transfer").increment()
    // A follower asks an etcd leader for the leadership.
    host.send(successor == host.raft.id ? .transferLeader(to: successor) : .handOver(to: successor))
  }

  private func propose(_ change: MembershipChange) {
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
    host.propose(change)
  }
}
