// Whether everybody is there and agrees.

import ApusBase
import ApusCompatibility

extension Checkup {
  /// What the leader still takes as caught up: etcd refuses writes when more has to be applied.
  static let lagEntriesMax: UInt64 = 5000
  private static let learnerLagSecondsMax = 60.0
  private static let clockSecondsMax = 1.0
  /// A rolling restart of three members can cause this many.
  private static let leaderChangesMax = 3.0
  private static let catchUpAdvice =
    "wait, because that takes minutes for a large store; its server log shows the progress"

  static func members(_ figures: ClusterFigures) -> Outcome {
    guard !figures.members.isEmpty else { return unlistedMembers(figures) }
    var outcome = Outcome("members")
    let voters = figures.members.filter { !$0.isLearner }
    let spare = voters.count(where: figures.isRunning) - (voters.count / 2 + 1)
    // Members with different lists count different quorums, at the latest after a promotion.
    let listsAgree = figures.listsAgree
    let tolerance =
      switch spare {
      case _ where !listsAgree:
        "the size of the quorum is uncertain, because the member lists differ"
      case ..<0: "no majority is left (quorum is lost), so the cluster cannot accept writes"
      case 0: "one more failure will lose quorum and stop all writes"
      default: "the cluster tolerates the loss of \(spare) more"
      }
    // A membership change is a write, so it needs a quorum and a leader.
    let hasLeader = figures.members.contains { $0.answer?.leader ?? 0 != 0 }
    let canChange = hasLeader && (spare >= 0 || !listsAgree)
    for member in figures.members {
      if member.answer == nil || member.name.isEmpty,
        let progress = figures.snapshotProgress(of: member)
      {
        outcome.warn(
          "member \(member.label) is catching up, and does not answer yet: \(progress)",
          failedSnapshots(for: member, figures) ?? catchUpAdvice)
      } else if member.name.isEmpty {
        checkUnnamed(member, canRemove: canChange, figures, &outcome)
      } else if member.isOpaque {
        outcome.unseen.append(
          "\(member.label) is running, but does not report to the web UI; use apusctl doctor")
      } else if case .failure(let error) = member.status {
        let isRunning = figures.isRunning(member)
        outcome.warn(
          "\(member.label) (\(member.endpoint)) does not answer: "
            + (member.metricsOnly?.outage ?? error.reason),
          isRunning
            ? advice(forConnected: member, figures)
            : "check that it is running and reachable from this host; \(tolerance)",
          isCritical: spare < 0 && listsAgree && !isRunning)
      } else if member.isLearner, member.answer?.leader == member.id,
        !voters.contains(where: { $0.answer?.leader == member.id })
      {
        outcome.warn(
          "the learner \(member.label) leads a cluster of its own, as after --force-new-cluster",
          "it no longer receives this cluster's writes; unless clients have moved to it, remove it "
            + "and add it again with an empty data directory")
      } else if canChange, listsAgree, member.isLearner, member.permanentLearnerLag == nil,
        let behind = figures.lag(of: member), behind < Self.lagEntriesMax
      {
        outcome.warn(
          "\(member.label) is a learner that has caught up (\(NumberText.grouped(behind)) "
            + "entries behind) but does not vote",
          "promote it to a voter: apusctl member promote \(member.id.hex)")
      }
    }
    let answers = figures.members.filter { $0.answer != nil }
    outcome.unseen += answers.compactMap { member in
      member.metricsFailure.map { "metrics of \(member.label): \($0)" }
    }
    guard !answers.isEmpty else {
      outcome.unseen.append("no member answers")
      return outcome
    }
    outcome.seen =
      "\(figures.members.count(where: \.isResponsive)) of \(figures.members.count) answer"
    if let slowest = answers.compactMap(\.answerTime).max() {
      outcome.seen += " within \(NumberText.time(seconds: slowest))"
    }
    return outcome
  }

  /// A member publishes its name only when it has caught up, so it may well be running.
  private static func checkUnnamed(
    _ member: MemberFigures, canRemove: Bool, _ figures: ClusterFigures, _ outcome: inout Outcome
  ) {
    if figures.isRunning(member) {
      outcome.warn(
        "member \(member.label) is running, and has not caught up yet",
        failedSnapshots(for: member, figures) ?? catchUpAdvice)
    } else if !figures.members.contains(where: { $0.metrics != nil }) {
      outcome.warn(
        "member \(member.label) was added and does not serve clients yet",
        "start it if it is not running; otherwise \(catchUpAdvice)")
    } else {
      outcome.warn(
        "member \(member.label) was added and has never started",
        canRemove
          ? "start it, or remove it: apusctl member remove \(member.label)"
          : "start it; it cannot be removed until the cluster has a quorum")
    }
  }

  /// Without a member list, the endpoints stand for the members, and metrics show their links.
  private static func unlistedMembers(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("members")
    outcome.unseen = ["no endpoint serves the member list"]
    for endpoint in figures.endpoints where endpoint.metricsOnly == nil {
      guard case .failure(let error) = endpoint.identity else { continue }
      outcome.warn(
        "\(endpoint.address) does not answer: \(error.reason)",
        "check that it is running and reachable from this host", isCritical: true)
    }
    for (name, metrics) in figures.reports where metrics["etcd_server_has_leader"] == 0 {
      func peers(_ metric: String) -> Int {
        metrics.series(metric).count { $0.value > 0 && $0["Remote"] != $0["Local"] }
      }
      let (known, active) = (peers("etcd_network_known_peers"), peers("etcd_network_active_peers"))
      guard active < known else { continue }
      outcome.warn(
        "\(name) is connected to \(active) of \(counted(Double(known), "other member"))",
        "writes and logins with a password need a quorum, so start the missing members; if they are "
          + "lost, see docs/operate/disaster-recovery.md", isCritical: true)
    }
    return outcome
  }

  /// A member serves no clients before it has caught up, so the network need not be at fault.
  private static func advice(forConnected member: MemberFigures, _ figures: ClusterFigures)
    -> String
  {
    let route = "check the route from this host, or pass an address that leads to it in --endpoints"
    return failedSnapshots(for: member, figures).map { "\($0). If that says it is ready, \(route)" }
      ?? "other members are connected to it, so \(route)"
  }

  /// Nil unless snapshots for the member have failed repeatedly.
  private static func failedSnapshots(for member: MemberFigures, _ figures: ClusterFigures)
    -> String?
  {
    let failures = figures.reports.flatMap {
      figures.period(of: $0.metrics).counts.series("etcd_network_snapshot_send_failures")
    }
    .filter { $0["To"] == member.id.hex }.reduce(0) { $0 + $1.value }
    guard failures > 1 else { return nil }
    return
      "\(counted(failures, "snapshot")) for \(member.label) failed, so its disk may lack space; its "
      + "server log has the error"
  }

  static func leader(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("leader")
    let answers = figures.members.filter { $0.answer != nil }
    guard let newest = answers.max(by: { $0.answer?.term ?? 0 < $1.answer?.term ?? 0 })?.answer
    else {
      outcome.unseen = ["no member answers"]
      return outcome
    }
    for member in answers where member.answer?.leader == 0 {
      outcome.warn(
        "\(member.label) has no leader",
        (member.isLearner ? "this learner must be able to reach the leader, and " : "")
          + "a majority of the members must be running and able to reach each other at their peer "
          + "URLs",
        isCritical: true)
    }
    let leader = figures.members.first { $0.id == newest.leader }?.label
    outcome.seen = leader.map { "\($0) leads in term \(newest.term)" } ?? ""
    checkLeaderChanges(figures, &outcome)
    return outcome
  }

  private static func checkLeaderChanges(_ figures: ClusterFigures, _ outcome: inout Outcome) {
    let name = "etcd_server_leader_changes_seen_total"
    var counts: [(changes: Double, seconds: Double, isRecent: Bool)] = []
    for member in figures.members {
      for period in figures.periods(of: member, for: name) {
        guard let changes = period.counts[name], let total = member.metrics?[name],
          let seconds = period.seconds
        else { continue }
        // A member's first leader is no change.
        counts.append((max(0, min(changes, total - 1)), seconds, period.isRecent))
      }
    }
    // A member that has just started has seen nothing, so the one that looks back furthest counts.
    let periods = figures.members.compactMap(\.metrics).map(figures.period)
    let seesMinutes = periods.max { $0.seconds ?? 0 < $1.seconds ?? 0 }?.isRecent ?? false
    // Totals are an average for each hour, and count only for want of anything better.
    let judged = counts.filter {
      $0.isRecent || !seesMinutes && $0.changes > leaderChangesMax * max(1, $0.seconds / 3600)
    }
    if !seesMinutes {
      outcome.unseen = [
        counts.isEmpty
          ? "leader changes: \(figures.whyNoMetrics)"
          : "leader changes before this command began; a longer --interval shows more"
      ]
    }
    guard let most = judged.max(by: { ($0.changes, $0.seconds) < ($1.changes, $1.seconds) })
    else { return }
    let text =
      "\(counted(most.changes, "leader change")) in \(NumberText.time(seconds: most.seconds))"
    if most.changes > leaderChangesMax {
      outcome.warn(
        text, "check the disk and network findings; on slow links, raise --election-timeout")
    } else if !outcome.seen.isEmpty {
      outcome.seen += ", \(text)"
    }
  }

  static func alarms(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("alarms")
    guard let alarms = figures.alarms else {
      outcome.unseen = ["no member answers"]
      return outcome
    }
    if alarms.isEmpty { outcome.seen = "no active alarms" }
    for alarm in alarms {
      let name =
        figures.members.first { $0.id == alarm.member }?.label ?? alarm.member.hex
      outcome.warn("\(alarm.name) is raised by \(name)", advice(on: alarm), isCritical: true)
    }
    return outcome
  }

  private static func advice(on alarm: ClusterFigures.Alarm) -> String {
    switch alarm.name {
    case "NOSPACE":
      "writes are rejected; run apusctl compaction REVISION, apusctl defrag --cluster, then "
        + "apusctl alarm disarm"
    case "CORRUPT" where alarm.member == 0: comparisonAdvice
    case "CORRUPT":
      "its data differs from the other members' data; remove it with apusctl member remove, move "
        + "its data directory aside and add it again"
    default: "see the member's log"
    }
  }

  static func versions(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("versions")
    let known = figures.members.filter { $0.answer != nil }
    func version(of member: MemberFigures) -> String {
      (member.answer?.version ?? "") + (member.apusVersion.map { " (Apus \($0))" } ?? "")
    }
    guard let first = known.first else {
      outcome.unseen = ["no member answers"]
      return outcome
    }
    let unknown = figures.members.filter { $0.answer == nil }
    if !unknown.isEmpty { outcome.unseen = ["the version of \(unknown.labels)"] }
    let listed = known.map { "\($0.label) \(version(of: $0))" }.joined(separator: ", ")
    // The patch that Apus reports is only the newest one that it was compared with.
    let differences: [[String?]] = [
      known.map { $0.answer.flatMap { Release($0.version)?.minorText } },
      known.filter { $0.apusVersion == nil }.map(\.answer?.version),
      known.compactMap(\.apusVersion),
    ]
    if differences.contains(where: { Set($0).count > 1 }) {
      outcome.warn(
        "versions differ: \(listed)",
        "finish the upgrade; features of the newer version stay disabled until then")
    } else if known.allSatisfy({ version(of: $0) == version(of: first) }) {
      outcome.seen =
        (unknown.isEmpty ? "all members report" : "the members that report have")
        + " version \(version(of: first))"
    } else {
      outcome.seen = "the minor versions are equal: \(listed)"
    }
    return outcome
  }

  static func lag(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("lag")
    let lags = figures.members.compactMap { member in
      figures.lag(of: member).map { (member: member, entries: $0) }
    }
    guard let most = lags.map(\.entries).max() else {
      outcome.unseen = ["no member answers"]
      return outcome
    }
    outcome.seen =
      most == 0
      ? "no member is behind" : "no member is more than \(NumberText.grouped(most)) entries behind"
    let unknown = figures.members.filter { $0.answer == nil }
    if !unknown.isEmpty {
      outcome.seen += " among those that report"
      outcome.unseen = ["the lag of \(unknown.labels)"]
    }
    for member in figures.members {
      guard let seconds = member.permanentLearnerLag, seconds > Self.learnerLagSecondsMax else {
        continue
      }
      outcome.warn(
        "the permanent learner \(member.label) is \(NumberText.time(seconds: seconds)) behind",
        "check its disk and its link to the leader; a recovery from it would lose the newer writes")
    }
    for lag in lags where lag.entries >= Self.lagEntriesMax {
      outcome.warn(
        "\(lag.member.label) is \(NumberText.grouped(lag.entries)) entries behind",
        "check its disk, CPU and network; until it catches up, its serializable reads are stale "
          + "and its linearizable reads are slow")
    }
    return outcome
  }

  static func clocks(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("clocks")
    let known = figures.members.compactMap { member in
      member.clockLead.map { (name: member.label, lead: $0) }
    }
    let silent = figures.members.filter { $0.answer != nil && $0.clockLead == nil }
    if !silent.isEmpty {
      outcome.unseen = [
        silent.labels + ": the response has no Date header"
      ]
    }
    guard let slow = known.min(by: { $0.lead.upperBound < $1.lead.upperBound }),
      let fast = known.max(by: { $0.lead.lowerBound < $1.lead.lowerBound })
    else { return outcome }
    // What is certain: members tell whole seconds.
    let apart = fast.lead.lowerBound - slow.lead.upperBound
    if apart > Self.clockSecondsMax {
      outcome.warn(
        "the clock of \(fast.name) is \(NumberText.time(seconds: apart)) ahead of the clock of "
          + "\(slow.name)",
        "synchronize all hosts with NTP (for example chrony); certificates, tokens and logs "
          + "depend on the time")
    } else if known.count == 1 {
      outcome.seen = "only 1 member reports its time"
    } else {
      outcome.seen = "the clocks of \(known.count) members agree within about two seconds"
    }
    return outcome
  }
}
