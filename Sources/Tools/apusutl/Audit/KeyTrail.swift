import ApusCommandKit

/// The changes of one key in revision order. A deletion of a range counts as certain only if the key
/// is known to have existed just before it.
struct KeyTrail {
  private let search: AuditSearch
  private var ordered: [AuditStep] = []
  /// Calls with an unknown result, which may have made any revision that has no line.
  private var unordered: [AuditStep] = []
  /// Whether the key existed at a revision.
  private var known: (exists: Bool, revision: Int64)?
  /// The last lease that the key was given. A later put may have kept it by `ignore_lease`.
  private var lease: String?

  var steps: [AuditStep] { ordered + unordered }

  init(_ search: AuditSearch) {
    self.search = search
    func order(_ step: AuditStep) -> (Int64, Int, Int, String) {
      (step.revision ?? .max, step.hasMadeRevision ? 0 : 1, step.isDeletion ? 1 : 0, step.time)
    }
    for step in search.steps.sorted(by: { order($0) < order($1) }) {
      if let revision = step.revision {
        follow(step, at: revision)
      } else if step.effect != .deleteIfOnLease || step.lease == lease {
        unordered.append(step)
      }
    }
  }

  private mutating func follow(_ step: AuditStep, at revision: Int64) {
    var step = step
    guard step.isDeletion else {
      lease = step.lease ?? lease
      known = step.isCertain ? (true, revision) : nil
      return ordered.append(step)
    }
    if let last = ordered.last, last.isDeletion, last.revision == revision, last.hasMadeRevision {
      // The call names the user, and the line about the lease's end names the keys.
      if step.method == "LeaseRevoke", last.lease == step.lease {
        ordered[ordered.count - 1].user = step.user
        ordered[ordered.count - 1].address = step.address
      }
      return
    }
    guard step.hasMadeRevision || search.makers[revision] == nil,
      step.effect != .deleteIfOnLease || step.lease == lease || lease == nil && step.hasMadeRevision
    else { return }
    let existed = known.flatMap {
      firstGap(after: $0.revision, before: revision) == nil ? $0.exists : nil
    }
    guard step.isCertain || existed != false else { return known = (false, revision) }
    let isOnLease =
      step.effect == .deleteIfOnLease && existed == true && ordered.last?.lease == step.lease
    let isGone = step.isCertain || step.effect == .deleteIfPresent || isOnLease
    if isGone, existed == true, step.hasMadeRevision { step.effect = .delete }
    known = isGone ? (false, revision) : nil
    ordered.append(step)
  }

  private func firstGap(after start: Int64, before end: Int64) -> Int64? {
    stride(from: start + 1, to: end, by: 1).first { search.makers[$0] == nil }
  }

  /// Says who has deleted the key or that nobody has, or throws why the files show neither.
  func answer() throws(CommandFailure) -> String {
    func unknown(_ reason: String) -> CommandFailure {
      CommandFailure(CommandFailure.Code.error, "cannot know who deleted the key: \(reason)")
    }
    if let reused = search.reusedRevision {
      throw unknown(
        "two changes have the revision \(reused). Give only the files of one cluster, from either "
          + "before or after a restore")
    }
    let advice = "Check that you gave all files of all members"
    guard let last = ordered.last(where: \.isCertain), let revision = last.revision else {
      throw unknown("no line proves that it existed. \(advice)")
    }
    let gap = firstGap(after: revision, before: search.lastRevision + 1).map {
      "no line says what revision \($0) changed"
    }
    guard last == ordered.last, last.isDeletion || unordered.isEmpty else {
      throw unknown(
        "the changes marked with ? are only candidates" + (gap.map { ", and \($0)" } ?? ""))
    }
    guard last.isDeletion else {
      if let gap { throw unknown("\(gap). \(advice)") }
      return "The key still existed at revision \(search.lastRevision), where the files end."
    }
    let lease = AuditStep.shown(last.lease ?? "")
    let user = last.user.isEmpty ? "a client without a user" : AuditStep.shown(last.user)
    let client = "\(user) from \(AuditStep.shown(last.address))"
    let cause: String
    switch last.method {
    case "LeaseExpired": cause = "when its lease \(lease) expired"
    case "LeaseRevoked" where last.address.isEmpty:
      throw unknown("its lease \(lease) was revoked, but no line names the caller. \(advice)")
    case "LeaseRevoked": cause = "when \(client) revoked its lease \(lease)"
    default: cause = "by \(client)"
    }
    return "The key was deleted at revision \(revision) \(cause)."
      + (gap.map { " It may have changed again, because \($0)." } ?? "")
  }
}
