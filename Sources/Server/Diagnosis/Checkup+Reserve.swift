import ApusBase

extension Checkup {
  /// By the label `cause` of `apus_member_slow`.
  private static let slowCauses = [
    "cpu": ("the CPU", "raise its CPU limit, or move other work off its machine"),
    "disk": ("its disk", "check whether the volume is throttled, shared or failing"),
    "network": ("the network", "check its links to the other members for congestion and loss"),
  ]

  /// Clients hardly notice one slow, hung or full member, until another member fails.
  static func reserve(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("reserve")
    for member in figures.members {
      guard let metrics = member.metrics,
        let lacksReserve = metrics["apus_member_slow_without_reserve"]
      else { continue }
      outcome.seen = "no member reports that it is much slower than the others"
      if metrics.isSet("apus_disk_full") {
        outcome.warn(
          "a disk of \(member.label) refuses writes for lack of space",
          "enlarge the volume, or raise its disk quota, before the member's buffer is full")
      }
      if metrics.isSet("apus_disk_hung") {
        outcome.warn(
          "a disk of \(member.label) hangs, so the member cannot help to commit writes",
          "check its volume before you stop any member; see docs/operate/slow-members.md")
      }
      guard let cause = metrics.series("apus_member_slow").first(where: { $0.value > 0 })?["cause"],
        let (resource, advice) = slowCauses[cause]
      else { continue }
      let delay = metrics.series("apus_member_delay_milliseconds").first { $0["cause"] == cause }
      let consequence =
        lacksReserve > 0
        ? "; the cluster has no reserve left, so while any other member is down, every write waits for it"
        : ""
      outcome.warn(
        "\(member.label) waits up to \(whole(delay?.value ?? 0)) ms for \(resource), much longer than "
          + "the other members\(consequence)", advice)
    }
    if !outcome.findings.isEmpty { outcome.seen = "the members have compared their delays" }
    if outcome.seen.isEmpty {
      outcome.unseen = ["slow members: needs the metrics of an Apus member"]
    }
    return outcome
  }
}
