import ApusBase
import ApusConfiguration
import ApusObservability
import ApusPeerTransport
import RaftActor

/// The measurements of a running member for its ``SlownessMonitor``. Called on Raft's thread.
package protocol DelayMeter: Sendable {
  /// The CPU time that the calling thread has used.
  var processorTime: Duration { get }
  /// The longest wait for the WAL since the last call, finished or not; nil if there was none.
  func takeSyncTime() -> Duration?
  /// The round trip to the nearest voters that make a quorum with this member, if that is known.
  var quorumRoundTrip: Duration? { get }
}

/// Finds out whether this member is much slower than the others, and tells the operator. As the
/// leader it then hands over, as it does if only its own disk is full.
actor SlownessMonitor: ProtocolActor {
  nonisolated let runtime: any ProtocolRuntime
  private let host: any AutopilotHost
  private let metrics: AutopilotMetrics
  private let settings: AutopilotSettings
  private var history: DelayHistory
  private var last: (at: Instant, processorTime: Duration)?
  private var periodEnd = Instant.zero
  private var isComparing = false
  private var cause: DelayCause?
  private var probation = Probation()
  /// The last attempt in the current term. Each suspends writes, so they back off.
  private var attempt: (term: Term, at: Instant, pause: Duration)?

  init(
    _ settings: AutopilotSettings, host: any AutopilotHost, metrics: AutopilotMetrics,
    runtime: any ProtocolRuntime
  ) {
    self.runtime = runtime
    self.host = host
    self.metrics = metrics
    self.settings = settings
    // The heartbeat interval is meant to cover a round trip. A preferred leader may be anywhere.
    let isPreferred = settings.priority > AutopilotSettings.defaultPriority
    history = DelayHistory(roundTripMax: isPreferred ? nil : host.configuration.heartbeatInterval)
  }

  var delays: Delays { history.reported }
  var isOrWasSlow: Bool { cause != nil || runtime.now < probation.end }

  func gaveWay() { probation.begin(now: runtime.now) }

  /// Called after each sleep of `interval`. Returns whether a comparison is due.
  func measure(after interval: Duration, isDiskFull: Bool) -> Bool {
    let (now, used) = (runtime.now, host.processorTime)
    if let last {
      let lag = now - last.at - interval
      history.noteLoopLag(lag)
      // The thread's own work is no reason for a handover, because the next leader would inherit it.
      // On a busy machine, that work also takes several times its CPU time.
      history.note(.cpu, lag - (used - last.processorTime) * 3)
    }
    history.note(.disk, host.takeSyncTime())
    last = (now, used)
    guard now >= periodEnd else { return false }
    periodEnd = now + DelayHistory.period
    history.note(.network, host.quorumRoundTrip)
    history.endPeriod(now: now)
    let delays = history.recurring
    for each in DelayCause.allCases {
      metrics.delayMilliseconds.series(each.rawValue).set(Int64(delays[each] ?? 0))
    }
    if history.noticeable.isEmpty { show(nil) }
    return !isComparing && (!history.noticeable.isEmpty || isDiskFull && host.raft.role == .leader)
  }

  /// - Returns: whether a handover is under way.
  func compare(isDiskFull: Bool, sending request: Report) async throws -> Bool {
    isComparing = true
    defer { isComparing = false }
    let own = history.noticeable
    let others = try await askVoters(request)
    let observation = host.observation
    let comparison = Comparison(own, isDiskFull: isDiskFull, observation, others: others)
    show(comparison)
    guard observation.isLeader, host.configuration.leaderHandover,
      let successor = comparison.successor(observation)
    else { return false }
    let now = runtime.now
    if attempt?.term != observation.term { attempt = nil }
    if let attempt, now - attempt.at < attempt.pause {
      return now - attempt.at < settings.electionTimeout * 2
    }
    let pause = attempt.map { $0.pause * 2 } ?? settings.electionTimeout * 4
    attempt = (observation.term, now, min(pause, settings.electionTimeout * 256))
    if comparison.cause != nil { gaveWay() }
    log.warn(
      "handing over the leadership to a healthier member", ("to", successor.hex),
      ("cause", comparison.cause?.rawValue ?? "full disk"))
    metrics.changes.series("transfer").increment()
    host.send(.handOver(to: successor))
    return true
  }

  private func askVoters(_ request: Report) async throws -> [PilotReport] {
    let observation = host.observation
    let others = observation.view.voters.filter { $0.id != observation.id }
    return try await others.concurrentCompactMap { [runtime, settings] voter in
      try await runtime.ask(voter.id, in: observation.view, request, timeout: settings.pollTimeout)
    }
  }

  private func show(_ comparison: Comparison?) {
    for each in DelayCause.allCases {
      metrics.isSlow.series(each.rawValue).set(each == comparison?.cause)
    }
    metrics.lacksReserve.set(comparison?.lacksReserve == true)
    guard comparison?.cause != cause else { return }
    cause = comparison?.cause
    guard let cause else { return log.info("this member is no longer slower than the others") }
    log.warn(
      "this member is much slower than the others", ("cause", cause.rawValue),
      ("delay", Duration.milliseconds(history.recurring[cause] ?? 0)),
      ("cluster-has-reserve", comparison?.lacksReserve == false))
  }
}
