/// What `--membership=auto` and `--leader-priority` do. etcd has no such series.
public struct AutopilotMetrics: Sendable {
  public let isEnabled: Gauge
  public let leaderPriority: Gauge
  /// Label: change (`add`, `promote`, `remove`, `transfer`).
  public let changes: Labelled<Counter>
  private let waiting: Labelled<Gauge>

  init(_ registry: MetricsRegistry) {
    isEnabled = registry.gauge(
      "apus_autopilot_enabled", "1 if this member runs with --membership=auto, otherwise 0.")
    leaderPriority = registry.gauge("apus_leader_priority", "This member's --leader-priority.")
    changes = registry.counters(
      "apus_autopilot_changes_total",
      "Membership changes and leadership transfers that this member has started by itself.",
      labels: ["change"])
    waiting = registry.gauges(
      "apus_autopilot_waiting", "1 for the reason why a member cannot join or leave yet.",
      labels: ["reason"])
  }

  /// The series of an earlier reason falls to 0.
  public func setWaiting(_ reason: String?) {
    for (values, gauge) in waiting.sorted() where values.first != reason { gauge.set(0) }
    if let reason { waiting.series(reason).set(1) }
  }
}
