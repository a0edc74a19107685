import ApusBase

// Whether the endpoints, the members and their flags describe one and the same cluster.

extension Checkup {
  /// Values of `apus_autopilot_waiting` that are normal steps of joining or leaving.
  private static let routineWaits: Set = ["founders", "admission", "catch_up", "left"]

  private static let separateClustersAdvice =
    "these are separate stores, so a client that is given both sees different keys; correct the "
    + "endpoints, or save a snapshot of each store, choose one and add the other hosts to it as "
    + "new members"

  static func cluster(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("cluster")
    let answers = figures.endpoints.compactMap { endpoint in
      (try? endpoint.identity.get()).map { (address: endpoint.address, identity: $0) }
    }
    for (index, later) in answers.enumerated() {
      for earlier in answers[..<index] {
        guard let reason = earlier.identity.conflict(with: later.identity) else { continue }
        let both = "\(earlier.address) and \(later.address)"
        if earlier.identity.sharesLeader(with: later.identity) {
          outcome.warn("\(both) have the same leader, but \(reason)", differingListsAdvice)
        } else {
          outcome.warn(
            "\(both) are not in the same cluster: \(reason)", separateClustersAdvice,
            isCritical: true)
        }
        break
      }
    }
    for endpoint in figures.endpoints where !endpoint.isMemberURL {
      guard case .failure(let error) = endpoint.identity else { continue }
      guard let metrics = endpoint.metricsOnly else {
        outcome.unseen.append("\(endpoint.address): \(error.reason)")
        continue
      }
      outcome.warn(
        "\(endpoint.address) is running but serves no requests: \(metrics.outage ?? error.reason)",
        "its /health endpoint and its server log give the reason",
        isCritical: figures.members.isEmpty)
    }
    for (name, metrics) in figures.reports { checkFlags(of: name, metrics, &outcome) }
    let id =
      answers.first?.identity.cluster ?? figures.members.lazy.compactMap(\.answer).first?.cluster
    outcome.seen =
      id.map { "all members and endpoints that answer are in cluster \($0.hex)" }
      ?? ""
    return outcome
  }

  private static func checkFlags(of name: String, _ metrics: Metrics, _ outcome: inout Outcome) {
    if let count = metrics["apus_initial_cluster_unknown_members"], count > 0 {
      outcome.warn(
        "the --initial-cluster of \(name) names \(counted(count, "member")) that its cluster has "
          + "never had",
        "the flag is ignored because the data directory was created with other settings; the "
          + "member's log names the absent members and says how to proceed")
    }
    if let count = metrics["apus_initial_cluster_unlisted_members"], count > 0 {
      outcome.warn(
        "the --initial-cluster of \(name) omits \(counted(count, "member"))",
        "after the loss of its disk it could found a second cluster; list all members, or set "
          + "--initial-cluster-state=existing")
    }
    if let count = metrics["apus_initial_cluster_outdated_members"], count > 0 {
      outcome.warn(
        "the --initial-* flags of \(name) have outdated peer URLs for \(counted(count, "member"))",
        "after the loss of its disk it could not rejoin; put the URLs of apusctl member list into "
          + "--initial-cluster and --initial-advertise-peer-urls (ETCD_INITIAL_*), and restart it")
    }
    if metrics.isSet("apus_force_new_cluster") {
      outcome.warn(
        "\(name) runs with --force-new-cluster",
        "remove the flag, or a later start may split the cluster")
    }
    if metrics.isSet("apus_history_conflict") {
      outcome.warn(
        "\(name) and other members have different histories",
        "each side may hold writes that the other lacks; keep all data directories, and see "
          + "docs/operate/disaster-recovery.md#members-have-different-histories", isCritical: true)
    }
    if let reason = metrics.autopilotWait, !routineWaits.contains(reason) {
      outcome.warn(
        "\(name) cannot complete an automatic membership change (\(reason))",
        "its server log explains the reason and what to do")
    }
  }
}

extension EndpointFigures.Identity {
  /// Why the two cannot belong to one cluster; nil if they can.
  fileprivate func conflict(with other: Self) -> String? {
    guard cluster == other.cluster else {
      return "their cluster IDs are \(cluster.hex) and \(other.cluster.hex)"
    }
    // IDs are computed from flags, so hosts that start with the default flags all get the same.
    guard member != other.member else {
      let isOtherProcess =
        differ(clientURLs, other.clientURLs) || differ(startTime, other.startTime)
      return isOtherProcess ? "two processes have the member ID \(member.hex)" : nil
    }
    // `--force-new-cluster` keeps the cluster ID.
    let isExcluded =
      members?.contains(other.member) == false || other.members?.contains(member) == false
    return isExcluded ? "one of them is missing from the other's member list" : nil
  }

  /// Whether they are two members of one Raft group, whatever their lists say.
  ///
  /// Without a common leader, two members whose lists differ pass for separate stores.
  fileprivate func sharesLeader(with other: Self) -> Bool {
    guard let leader, let others = other.leader else { return false }
    return cluster == other.cluster && member != other.member && leader == others
  }

  private func differ<Value: Equatable>(_ first: Value?, _ second: Value?) -> Bool {
    first != nil && second != nil && first != second
  }
}

extension Metrics {
  fileprivate var autopilotWait: String? {
    series("apus_autopilot_waiting").first { $0.value > 0 }?["reason"]
  }

  /// Why the process with these metrics serves no requests, if they show it.
  var outage: String? {
    if isSet("apus_history_conflict") { return "its history differs from the leader's" }
    if let autopilotWait { return "it is not a member of a cluster (\(autopilotWait))" }
    if isSet("apus_store_damaged") || isSet("apus_wal_damaged") {
      return "it is in standby because its data is damaged"
    }
    return self["etcd_server_has_leader"] == 0 ? "it has no leader" : nil
  }
}
