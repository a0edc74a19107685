/// What `--membership=auto`, `--leader-priority` and `--leader-handover` do. etcd has no such series.
public struct AutopilotMetrics: MetricGroup {
  public let isEnabled = registry.gauge(
    "apus_autopilot_enabled", "1 if this member runs with --membership=auto, otherwise 0.")
  public let leaderPriority = registry.gauge(
    "apus_leader_priority", "This member's --leader-priority.")
  /// Label: change (`add`, `promote`, `remove`, `transfer`).
  public let changes = registry.counters(
    "apus_autopilot_changes_total",
    "Membership changes and leadership transfers that this member has started by itself.",
    labels: ["change"])
  /// Label: cause (`cpu`, `disk`, `network`).
  public let isSlow = registry.gauges(
    "apus_member_slow", "1 for the cause that makes this member much slower than the others.",
    labels: ["cause"])
  public let delayMilliseconds = registry.gauges(
    "apus_member_delay_milliseconds",
    "The recurring wait of this member for the CPU, for its WAL, or for a round trip to a quorum.",
    labels: ["cause"])
  public let lacksReserve = registry.gauge(
    "apus_member_slow_without_reserve",
    "1 if this voter is slow, and the cluster cannot lose another voter without waiting for it.")
  public let isDiskFull = registry.gauge(
    "apus_disk_full", "1 if a disk of this member has recently refused a write for lack of space.")
  public let isDiskHung = registry.gauge(
    "apus_disk_hung",
    "1 if this member takes no more writes, because a disk has hung for the request timeout.")
  private let waiting = registry.gauges(
    "apus_autopilot_waiting", "1 for the reason why a member cannot join or leave yet.",
    labels: ["reason"])

  /// The series of an earlier reason falls to 0.
  public func setWaiting(_ reason: String?) {
    for (values, gauge) in waiting.sorted() where values.first != reason { gauge.set(0) }
    if let reason { waiting.series(reason).set(1) }
  }
}
