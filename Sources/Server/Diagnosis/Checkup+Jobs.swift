// The long jobs that members report in their metrics.

import ApusBase

/// A ``LongJob`` as a member's metrics describe it.
struct JobFigures {
  let member: MemberFigures
  let kind: LongJob.Kind?
  /// The ID of the other end of a transfer.
  let peer: MemberID?
  /// `receiving a snapshot (43 % done, running for 2 min)`
  let text: String

  /// Whether the job brings a snapshot from the leader to the member with this ID.
  func catchesUp(_ id: MemberID) -> Bool {
    kind == .send ? peer == id : member.id == id && (kind == .receive || kind == .install)
  }
}

extension MemberFigures {
  fileprivate var jobMetrics: Metrics? { metrics ?? metricsOnly ?? relayedMetrics }

  fileprivate var jobs: [JobFigures] {
    guard let metrics = jobMetrics else { return [] }
    return metrics.series("apus_long_job_seconds").map { job in
      let ratio = metrics.series("apus_long_job_progress_ratio").first { other in
        ["kind", "phase", "peer"].allSatisfy { other[$0] == job[$0] }
      }
      let done = ratio.map { "\(Int(saturating: $0.value * 100)) % done, " } ?? ""
      let time = NumberText.time(seconds: job.value)
      return JobFigures(
        member: self, kind: LongJob.Kind(rawValue: job["kind"] ?? ""),
        peer: MemberID(job["peer"] ?? "", radix: 16),
        text: "\(job["phase"] ?? "") (\(done)running for \(time))")
    }
  }
}

extension ClusterFigures {
  fileprivate var jobs: [JobFigures] { members.flatMap(\.jobs) }

  /// How far the member's snapshot has got. The member's own report is preferred to the sender's.
  func snapshotProgress(of member: MemberFigures) -> String? {
    let found = jobs.filter { $0.catchesUp(member.id) }
    if let own = found.first(where: { $0.member.id == member.id }) { return "it is \(own.text)" }
    return found.first.map { "\($0.member.label) is \($0.text)" }
  }
}

extension Checkup {
  /// A long job is no problem, but it explains why a member is busy or does not serve yet.
  static func jobs(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("jobs")
    let silent = figures.members.filter { $0.jobMetrics?["apus_long_jobs"] == nil }
    guard silent.count < figures.members.count else {
      outcome.unseen = ["long jobs: no member reports them"]
      return outcome
    }
    if !silent.isEmpty { outcome.unseen = ["long jobs: not reported by \(silent.labels)"] }
    let jobs = figures.jobs
    outcome.seen =
      jobs.isEmpty ? "no long job is running" : "\(counted(Double(jobs.count), "job")) running:"
    outcome.details = jobs.map { job in
      let peer = figures.members.first { $0.id == job.peer }
      let direction = job.kind == .send ? "to" : "from"
      return "\(job.member.label)\(peer.map { " \(direction) \($0.label)" } ?? ""): \(job.text)"
    }
    return outcome
  }
}
