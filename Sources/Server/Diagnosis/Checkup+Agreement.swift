// Whether the members hold the same data.

import ApusBase

extension Checkup {
  static let comparisonAdvice =
    "do not remove a member yet; follow docs/operate/corruption.md#compare-the-members"

  /// Reports the members' own comparisons, and compares the revisions that they state.
  static func compareMembers(_ figures: ClusterFigures, _ outcome: inout Outcome) {
    let witnesses = figures.reports.filter { $0.metrics.isSet("apus_hash_mismatch") }.map(\.name)
    if !witnesses.isEmpty {
      outcome.warn(
        "the members' data differs, according to \(witnesses.joined(separator: ", "))",
        "a member that differs from a majority repairs itself; if this lasts, compare the members "
          + "with apusctl endpoint hashkv --cluster")
    }
    let doubters = figures.members.filter { $0.metrics?.isSet("apus_disputed_entry_index") == true }
    if !doubters.isEmpty {
      outcome.warn(
        "\(doubters.labels) met an entry that releases of etcd apply differently, and the voters "
          + "have not been found equal since",
        "if this lasts for minutes after a write, \(comparisonAdvice)")
    }
    guard figures.members.count > 1 else { return }
    compareRevisions(of: "keys", figures, &outcome) {
      [$0.earlierAnswer?.revision, $0.answer?.revision]
    }
    compareRevisions(of: "users and roles", figures, &outcome) { member in
      [member.earlier, member.metrics].map {
        $0?["etcd_debugging_auth_revision"].map(Int64.init(saturating:))
      }
    }
    reportHashes(figures, &outcome)
  }

  /// Members that have applied the same entries have the same revisions. A status is not atomic, and
  /// members are asked at different times. So this uses only revisions that two surveys agree on.
  ///
  /// - Parameter revisions: a member's revision in the earlier and in the later survey.
  private static func compareRevisions(
    of subject: String, _ figures: ClusterFigures, _ outcome: inout Outcome,
    _ revisions: (MemberFigures) -> [Int64?]
  ) {
    typealias Sample = (member: MemberFigures, revision: Int64, entries: ClosedRange<UInt64>)
    let samples = figures.members.compactMap { member -> Sample? in
      let stated = revisions(member)
      guard let revision = stated[0], revision == stated[1],
        let first = member.earlierAnswer?.appliedIndex, let last = member.answer?.appliedIndex,
        first > 0, first <= last
      else { return nil }
      return (member, revision, first...last)
    }
    guard let newest = samples.max(by: { $0.entries.upperBound < $1.entries.upperBound }) else {
      return
    }
    let compared = samples.filter {
      $0.entries.overlaps(newest.entries)
        && $0.member.answer?.cluster == newest.member.answer?.cluster
    }
    guard compared.contains(where: { $0.revision != newest.revision }) else { return }
    outcome.warn(
      "the \(subject) differ after the same entries: "
        + compared.map { "\($0.member.label) is at revision \($0.revision)" }.joined(
          separator: ", "),
      comparisonAdvice, isCritical: true)
  }

  /// Equal revisions do not prove equal content. Only Apus members compare that by themselves.
  private static func reportHashes(_ figures: ClusterFigures, _ outcome: inout Outcome) {
    func lastCheck(_ member: MemberFigures) -> Double {
      member.metrics?["apus_hash_check_last_success_timestamp_seconds"] ?? 0
    }
    let compared = figures.members.filter { lastCheck($0) > 0 }
    if let oldest = compared.map(lastCheck).min() {
      outcome.seen +=
        "; the hashes of \(compared.labels) matched a majority's \(figures.age(of: oldest)) ago"
    }
    let others = figures.members.filter { lastCheck($0) == 0 }
    if !others.isEmpty {
      outcome.unseen.append(
        "whether the keys, users and roles of \(others.labels) are those of the other members; "
          + "apusctl member verify NAME compares the keys")
    }
  }
}
