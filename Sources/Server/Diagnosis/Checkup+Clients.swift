// Whether clients rely on calls that older etcd releases allow without permission.

extension Checkup {
  static func clients(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("clients")
    for member in figures.members {
      // Patroni retries every few seconds. A single refusal may be a person who forgot to log in.
      if let before = member.earlier?.refusals(of: "member-list"),
        member.metrics?.refusals(of: "member-list") ?? 0 > before
      {
        outcome.warn(
          "\(member.label) is refusing the member list to clients that have not logged in",
          "its server log names them; upgrade them (Patroni up to 4.1.0 does this), or set "
            + "--auth-legacy-calls=member-list")
      }
      if let count = member.metrics?.refusals(of: "compact"), count > 1 {
        outcome.warn(
          "\(member.label) has refused \(counted(count, "compaction")) of users without the root "
            + "role since it started",
          "its server log names them; unless that is solved, grant the role or set "
            + "--auth-legacy-calls=compact, or the history may grow until the quota is reached")
      }
    }
    let apus = figures.members.filter { $0.apusVersion != nil }
    if !apus.isEmpty {
      let count = apus.compactMap { $0.metrics?.refusals(of: "member-list") }.reduce(0, +)
      outcome.seen = "\(counted(count, "member list")) refused for want of a login"
    }
    // Adding a user raises this revision. Asking for the status would append to the Raft log.
    let others = figures.members.filter {
      $0.answer != nil && $0.apusVersion == nil
        && $0.metrics?["etcd_debugging_auth_revision"] ?? .infinity > 1
    }
    if !others.isEmpty {
      outcome.unseen = [
        "whether clients of \(others.labels) list the members before they log in (Patroni up to "
          + "4.1.0, etcdctl 3.5.1), or compact without the root role (Kubernetes); with "
          + "authentication, Apus refuses both unless --auth-legacy-calls allows them"
      ]
    } else if apus.isEmpty {
      outcome.unseen = ["no member reports on refused calls"]
    }
    return outcome
  }
}

extension Metrics {
  fileprivate func refusals(of call: String) -> Double {
    series("apus_auth_refused_legacy_calls_total").first { $0["call"] == call }?.value ?? 0
  }
}
