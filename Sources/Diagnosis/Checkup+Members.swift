// Whether everybody is there and agrees.

import ApusBase

extension Checkup {
  /// What the leader still takes as caught up: etcd refuses writes when more has to be applied.
  static let lagEntriesMax: UInt64 = 5000
  private static let clockSecondsMax = 1.0
  private static let certificateDaysMin = 30.0
  private static let changesPerHourMax = 3.0

  static func members(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("members")
    let voters = figures.members.filter { !$0.isLearner }
    let alive = voters.filter { $0.answer != nil }.count
    let spare = alive - (voters.count / 2 + 1)
    for member in figures.members {
      if member.name.isEmpty {
        outcome.warn(
          "member \(member.label) was added and has never started",
          "start it, or take it out: apusctl member remove \(member.label)")
      } else if case .failure(let error) = member.status {
        let rest =
          spare < 0
          ? "no majority is left, and nothing is written"
          : spare == 0 ? "the next loss stops all writes" : "\(spare) more may fail"
        outcome.warn(
          "\(member.label) (\(member.endpoint)) does not answer: \(error.reason)",
          "see whether it runs and can be reached from here; \(rest)",
          isCritical: spare < 0)
      } else if member.isLearner, let behind = lag(of: member, in: figures),
        behind < Self.lagEntriesMax
      {
        outcome.warn(
          "\(member.label) is a learner that has caught up (\(NumberText.grouped(behind)) entries"
            + " behind) and has no vote",
          "make it a voter: apusctl member promote \(String(member.id, radix: 16))")
      }
    }
    let answers = figures.members.filter { $0.answer != nil }
    outcome.unseen = answers.compactMap { member in
      member.metricsFailure.map { "metrics of \(member.label): \($0)" }
    }
    guard !answers.isEmpty else { return outcome }
    outcome.seen = "\(answers.count) of \(figures.members.count) answer"
    if let slowest = answers.compactMap(\.answerTime).max() {
      outcome.seen += " within \(NumberText.time(seconds: slowest))"
    }
    return outcome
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
        "\(member.label) knows no leader",
        "more than half of the members have to run and reach each other at their peer URLs",
        isCritical: true)
    }
    let leader = figures.members.first { $0.id == newest.leader }?.label
    outcome.seen = leader.map { "\($0) leads in term \(newest.term)" } ?? ""
    // Each member counts for itself; who has run for longest has seen most.
    let counts = answers.compactMap { member -> (changes: Double, hours: Double)? in
      guard let changes = member.metrics?["etcd_server_leader_changes_seen_total"],
        let start = member.metrics?["process_start_time_seconds"], figures.time > start
      else { return nil }
      // The first leader is no change.
      return (max(0, changes - 1), (figures.time - start) / 3600)
    }
    guard let count = counts.max(by: { $0.hours < $1.hours }) else {
      outcome.unseen = ["changes of the leader: no metrics"]
      return outcome
    }
    let text =
      "\(Int(count.changes)) \(count.changes == 1 ? "change" : "changes") of the leader in \(NumberText.time(seconds: count.hours * 3600))"
    if count.changes > Self.changesPerHourMax * max(1, count.hours) {
      outcome.warn(
        text, "look at the disk and network findings; on slow links raise --election-timeout")
    } else if !outcome.seen.isEmpty {
      outcome.seen += ", \(text)"
    }
    return outcome
  }

  static func alarms(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("alarms")
    switch figures.alarms {
    case .failure(let error): outcome.unseen = [error.reason]
    case .success(let alarms):
      if alarms.isEmpty { outcome.seen = "none is raised" }
      for alarm in alarms {
        let name =
          figures.members.first { $0.id == alarm.member }?.label
          ?? String(alarm.member, radix: 16)
        outcome.warn(
          "\(alarm.name) is raised by \(name)", Self.advice(alarm: alarm.name), isCritical: true)
      }
    }
    return outcome
  }

  private static func advice(alarm: String) -> String {
    switch alarm {
    case "NOSPACE":
      "writes are refused: apusctl compaction REVISION, apusctl defrag --cluster, then apusctl"
        + " alarm disarm"
    case "CORRUPT":
      "its data differs from that of the others: take it out with apusctl member remove, empty its"
        + " data directory and add it again"
    default: "see the member's log"
    }
  }

  static func versions(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("versions")
    let known = figures.members.compactMap { member in
      member.answer.map { (name: member.label, version: $0.version) }
    }
    let all = Set(known.map(\.version)).sorted()
    guard !all.isEmpty else {
      outcome.unseen = ["no member answers"]
      return outcome
    }
    if all.count == 1 {
      outcome.seen = "all answer as \(all[0])"
    } else {
      outcome.warn(
        "versions differ: " + known.map { "\($0.name) \($0.version)" }.joined(separator: ", "),
        "finish the upgrade; what only the newer version can do stays off until then")
    }
    return outcome
  }

  /// Entries that others have and this member has not applied.
  private static func lag(of member: MemberFigures, in figures: ClusterFigures) -> UInt64? {
    let newest = figures.members.compactMap { $0.answer?.index }.max() ?? 0
    return member.answer.map { newest - min(newest, $0.appliedIndex) }
  }

  static func lag(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("lag")
    let lags = figures.members.compactMap { member in
      lag(of: member, in: figures).map { (member: member, entries: $0) }
    }
    guard let most = lags.map(\.entries).max() else {
      outcome.unseen = ["no member answers"]
      return outcome
    }
    outcome.seen =
      most == 0
      ? "nobody is behind" : "nobody is more than \(NumberText.grouped(most)) entries behind"
    for lag in lags where lag.entries >= Self.lagEntriesMax {
      outcome.warn(
        "\(lag.member.label) is \(NumberText.grouped(lag.entries)) entries behind",
        "its disk, processor or link cannot keep up; reads from it are old, and wait")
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
      outcome.unseen = [silent.map(\.label).joined(separator: ", ") + ": does not tell the time"]
    }
    guard let slow = known.min(by: { $0.lead.upperBound < $1.lead.upperBound }),
      let fast = known.max(by: { $0.lead.lowerBound < $1.lead.lowerBound })
    else { return outcome }
    // What is certain: members tell whole seconds.
    let apart = fast.lead.lowerBound - slow.lead.upperBound
    if apart > Self.clockSecondsMax {
      outcome.warn(
        "the clock of \(fast.name) is \(NumberText.time(seconds: apart)) ahead of that of \(slow.name)",
        "let all machines follow a time server (chrony); certificates, tokens and logs need it")
    } else {
      outcome.seen = "the clocks of \(known.count) members agree to a second or two"
    }
    return outcome
  }

  static func certificates(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("certificates")
    guard figures.seesCertificates else {
      outcome.unseen = ["browsers do not show them to pages: apusctl doctor sees them"]
      return outcome
    }
    let ends = figures.members.compactMap { member in
      member.certificateEnd.map {
        (member: member, days: (Double($0) - figures.time) / 86_400)
      }
    }
    guard let first = ends.map(\.days).min() else {
      outcome.seen = "none: clients connect without TLS"
      return outcome
    }
    outcome.seen = "valid for at least \(Int(first)) days"
    for end in ends where end.days < Self.certificateDaysMin {
      let left =
        end.days < 0
        ? "has ended \(NumberText.time(seconds: -end.days * 86_400)) ago"
        : "ends in \(NumberText.time(seconds: end.days * 86_400))"
      outcome.warn(
        "the certificate of \(end.member.label) (\(end.member.endpoint)) \(left)",
        "put a new one in place of the old; members read it again without a restart",
        isCritical: end.days < 2)
    }
    return outcome
  }
}
