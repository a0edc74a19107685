package import ApusBase
import ApusConfiguration
import ApusObservability
import RaftActor

/// The measurements of a running member for its ``SlownessMonitor``. Called on Raft's thread.
package protocol DelayMeter: Sendable {
  /// The CPU time that the calling thread has used.
  var processorTime: Duration { get }
  /// The longest wait for the WAL since the last call, finished or not; nil if there was none.
  func takeSyncTime() -> Duration?
  /// Nil while it is not known.
  func roundTrip(to member: MemberID) -> Duration?
}

/// Finds out whether this member is much slower than the others, and tells the operator.
struct SlownessMonitor {
  private let host: any AutopilotHost
  private let metrics: AutopilotMetrics
  private let log: EtcdLogger
  private var history: DelayHistory
  private var last: (at: Instant, processorTime: Duration)?
  private var periodEnd = Instant.zero
  private(set) var cause: DelayCause?

  init(
    _ settings: AutopilotSettings, host: any AutopilotHost, metrics: AutopilotMetrics,
    log: EtcdLogger
  ) {
    self.host = host
    self.metrics = metrics
    self.log = log
    // The heartbeat interval is meant to cover a round trip. A preferred leader may be anywhere.
    let isPreferred = settings.priority > AutopilotSettings.defaultPriority
    history = DelayHistory(roundTripMax: isPreferred ? nil : host.configuration.heartbeatInterval)
  }

  func addMeasurements(to observation: inout Observation) {
    (observation.delays, observation.slowness) = (history.reported, cause)
    guard observation.isLeader else { return }
    // Unless this member stands out, its wait for the CPU is the price of leading.
    let own = history.imposed
    observation.leadingDelay = max(0, own[.network] ?? 0) + (cause == .cpu ? own[.cpu] ?? 0 : 0)
    for voter in observation.view.voters {
      observation.roundTrips[voter.id] = host.roundTrip(to: voter.id).map(DelayHistory.milliseconds)
    }
  }

  /// Called after each sleep of `interval`. Returns whether a comparison is due.
  mutating func measure(after interval: Duration, now: Instant) -> Bool {
    let used = host.processorTime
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
    history.note(.network, quorumRoundTrip)
    history.endPeriod(now: now)
    let delays = history.recurring
    for each in DelayCause.allCases {
      metrics.delayMilliseconds.series(each.rawValue).set(Int64(delays[each] ?? 0))
    }
    if history.noticeable.isEmpty { show(nil) }
    return !noticeable.isEmpty
  }

  var noticeable: Delays { history.noticeable }

  /// The round trip to the nearest voters that make a quorum with this member, if that is known.
  private var quorumRoundTrip: Duration? {
    let raft = host.raft
    let voters = raft.peers.filter { !$0.isLearner }.map(\.id)
    return voters.compactMap { $0 == raft.id ? .zero : host.roundTrip(to: $0) }
      .sorted().dropFirst(voters.count / 2).first
  }

  mutating func show(_ comparison: Comparison?) {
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
