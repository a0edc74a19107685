// Whether clients rely on calls that older etcd releases allow without permission.

extension Checkup {
  static func clients(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("clients")
    for member in figures.members {
      // Patroni retries within seconds, and Kubernetes compacts every five minutes.
      if member.metrics?.keepsRefusing("member-list", since: figures.time - 60) == true {
        outcome.warn(
          "\(member.label) is refusing the member list to clients that have not logged in",
          "its server log names them; upgrade them (Patroni up to 4.1.0 does this), or set "
            + "--auth-legacy-calls=member-list")
      }
      if member.metrics?.keepsRefusing("status", since: figures.time - 60) == true {
        outcome.warn(
          "\(member.label) is refusing its status to clients that have not logged in",
          "its server log names them; if they cannot log in first (RabbitMQ cannot), set "
            + "--auth-legacy-calls=status")
      }
      if member.metrics?.keepsRefusing("compact", since: figures.time - 900) == true {
        outcome.warn(
          "\(member.label) is refusing compactions to users without the root role",
          "its server log names them; grant the role or set --auth-legacy-calls=compact, or the "
            + "history may grow until the quota is reached")
      }
      // A lease of an hour is renewed every twenty minutes, but a refused renewal is soon repeated.
      if member.metrics?.keepsRefusing("lease-keepalive", since: figures.time - 900) == true {
        let clients = member.metrics?.refusedRenewers(since: figures.time - 900)
        outcome.warn(
          "\(member.label) is refusing lease renewals of \(clients ?? "some clients"), so their "
            + "leases may expire",
          "its server log has the reason; if a client does not log in again (Patroni up to 4.1.0, "
            + "aetcd), set --auth-legacy-calls=lease-keepalive; etcd's grpc-proxy drops the token "
            + "of a renewal, so replace it with apus grpc-proxy")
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
          + "4.1.0, etcdctl 3.5.1), renew leases with an expired token (Patroni, aetcd), or "
          + "compact without the root role (Kubernetes); with "
          + "authentication, Apus refuses these unless --auth-legacy-calls allows them"
      ]
    } else if apus.isEmpty {
      outcome.unseen = ["no member reports on refused calls"]
    }
    return outcome
  }
}

extension Metrics {
  /// A single refusal may be a person who forgot to log in.
  fileprivate func keepsRefusing(_ call: String, since time: Double) -> Bool {
    let times = series("apus_auth_last_refused_legacy_call_timestamp_seconds")
    return refusals(of: call) > 1 && times.contains { $0["call"] == call && $0.value >= time }
  }

  /// Nil if the member names no such client.
  fileprivate func refusedRenewers(since time: Double) -> String? {
    let clients = series("apus_auth_last_refused_renewal_timestamp_seconds")
      .filter { $0.value >= time }.sorted { $0.value > $1.value }.compactMap { $0["client"] }
    guard !clients.isEmpty else { return nil }
    let rest = clients.count > 5 ? " and \(clients.count - 5) more" : ""
    return clients.prefix(5).joined(separator: ", ") + rest
  }

  fileprivate func refusals(of call: String) -> Double {
    series("apus_auth_refused_legacy_calls_total").first { $0["call"] == call }?.value ?? 0
  }
}
