import ApusBase

extension Checkup {
  /// Features that end when etcd replaces a member, by a metric that shows their use.
  private static let featuresOfApus = [
    ("apus_prefix_quota_limit", "prefix quotas"), ("apus_backup_enabled", "continuous backup"),
    ("apus_autopilot_enabled", "automatic membership"),
  ]

  /// Whether etcd could start on the members' data directories.
  static func wayBack(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("rollback")
    let members = figures.members.filter { $0.apusVersion != nil }
    func state(of member: MemberFigures) -> Metrics.Series? {
      member.metrics?.series("apus_way_back_open").first
    }
    let silent = figures.members.filter { $0.metrics == nil }
    if !silent.isEmpty { outcome.unseen = ["the way back to etcd of \(silent.labels)"] }
    guard let release = members.compactMap({ state(of: $0)?["release"] }).max() else {
      if silent.count < figures.members.count {
        outcome.unseen.append("no member keeps the way back to etcd open (--compatible-with)")
      }
      return outcome
    }
    for member in members {
      let isFailing = member.metrics?.isSet("apus_etcd_db_export_failing") == true
      guard let state = state(of: member) else {
        outcome.warn(
          "etcd cannot start on the directory of \(member.label), unlike on those of the others",
          "start all members with the same --compatible-with")
        continue
      }
      // etcd's pages can take twice the length of the writes.
      let replayed = 2 * (member.metrics?["apus_etcd_db_replay_bytes"] ?? 0)
      if let size = member.metrics?["apus_etcd_db_size_bytes"], case let bytes = size + replayed,
        let quota = member.metrics?["etcd_server_quota_backend_bytes"], quota > 0,
        bytes > quota * 0.8
      {
        outcome.warn(
          "etcd's database on \(member.label) can reach \(NumberText.size(Int64(saturating: bytes))) "
            + "when etcd starts, so etcd would soon exceed the quota",
          "raise --quota-backend-bytes before you go back to etcd")
      }
      if isFailing {
        outcome.warn(
          "\(member.label) fails to update etcd's database, so "
            + (state.value > 0 ? "its WAL keeps growing" : "etcd may not start on its directory"),
          "free disk space, or correct the cause that its server log names")
      } else if state.value == 0 {
        outcome.warn(
          "the way back to etcd \(state["release"] ?? release) is not open on \(member.label)",
          "wait until it has written etcd's database; if the cluster version is higher, lower it "
            + "with: apusctl downgrade enable")
      }
    }
    let open = members.filter { state(of: $0)?.value == 1 }
    let lost = featuresOfApus.filter { metric, _ in
      members.contains { $0.metrics?.isSet(metric) == true }
    }
    outcome.seen =
      "the way back to etcd \(release) is "
      + (open.isEmpty ? "not open" : "open on \(open.labels)")
      + (lost.isEmpty ? "" : "; etcd would run without " + lost.map(\.1).joined(separator: ", "))
    return outcome
  }

  /// Only an operator knows whether such a copy is still needed, so it is listed without a warning.
  static func keptFiles(_ figures: ClusterFigures) -> Outcome {
    let members = figures.members.filter { $0.apusVersion != nil }
    var outcome = Outcome("copies")
    let others = figures.members.filter { $0.apusVersion == nil }
    if !others.isEmpty { outcome.unseen = ["old copies of the data on \(others.labels)"] }
    guard !members.isEmpty else { return outcome }
    let copies = members.flatMap { member in
      (member.metrics?.series("apus_kept_files") ?? []).compactMap { $0["path"] }
        .map { "\($0.goQuoted) on \(member.label)" }
    }
    outcome.seen =
      copies.isEmpty
      ? "no old copies of the data on \(members.labels)"
      : "old copies may still hold deleted keys and secrets: " + copies.joined(separator: ", ")
    return outcome
  }
}
