// When a member runs a `LossAudit`. Followers do so too, because a new leader may remember nothing.

import ApusBase

extension Archiver {
  struct Audit {
    var expected: [ArchivedPoint]
    var losses: [ArchivedPoint] = []
    var accepted: [ArchivedPoint] = []
    /// The history and its snapshots as they were known when the last audit began.
    var subject: [ArchivedPoint] = []
    /// The entry of the last `apusctl backup check`.
    var requested: LogIndex = 0
    var isNeeded = true
    var next = Instant.zero
    var retry = Backoff()
  }

  /// These routine audits also show that a follower can still reach the target.
  private static let idleIntervalsPerAudit = 24

  /// Whether the reported losses reflect all that this member has noticed or was asked to check.
  var isAudited: Bool {
    if case .audit = snapshotJob { return false }
    return !audit.isNeeded && audit.subject == knownPoints
  }

  private var knownPoints: [ArchivedPoint] {
    guard let progress, let newest = progress.snapshot else { return [] }
    return [progress.oldestSnapshot ?? newest, newest].map { ArchivedPoint(progress.history, $0) }
  }

  mutating func beginAuditIfDue(now: Instant) {
    if audit.expected.isEmpty { remember(knownPoints) }
    guard !needsSurvey, !isAudited || now >= audit.next, audit.retry.allows(now) else { return }
    (audit.isNeeded, audit.subject) = (false, knownPoints)
    snapshotJob = .audit
    actions.append(
      .audit(
        LossAudit(
          cluster: settings.cluster, expected: audit.expected, own: progress?.history,
          retention: settings.shared.retention, accepted: audit.accepted, mayWrite: conflict == nil)
      ))
  }

  mutating func audited(_ result: LossAudit.Result?, now: Instant) {
    snapshotJob = nil
    guard let result else {
      audit.isNeeded = true
      return audit.retry.fail(now: now, delayMax: settings.retryIntervalMax)
    }
    for point in result.losses where !audit.losses.contains(point) {
      actions.append(.report(.filesLost(point)))
    }
    (audit.losses, audit.retry) = (result.losses, Backoff())
    audit.accepted.removeAll { !result.losses.contains($0) }
    audit.next =
      now + settings.idleInterval * (result.losses.isEmpty ? Self.idleIntervalsPerAudit : 1)
    remember(result.expected)
  }

  private mutating func remember(_ points: [ArchivedPoint]) {
    audit.expected = points
    if !points.isEmpty { actions.append(.remember(points)) }
  }
}
