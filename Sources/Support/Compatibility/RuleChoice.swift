/// Chooses the rule to record from what the members report.
struct RuleChoice {
  let state: VersionState
  /// Those of this member and of the peers that have answered.
  let reports: [ReportedVersion]
  /// Whether that is all members.
  let isComplete: Bool
  /// Whether one of them is etcd, although it reports the same release as Apus.
  let hasNewestEtcd: Bool

  /// Nil if the record is to stay as it is.
  var change: RecordedRule? {
    guard var wanted = replacement ?? state.rule else { return nil }
    let etcd = wanted.release
    if reports.contains(.release(etcd)) {
      wanted = wanted.stating(etcd.needsMark ? .present : .unstated)
    } else if isComplete,
      reports.contains(.holding(etcd.withoutPatch)) || wanted.presence != .unstated
    {
      wanted = wanted.stating(.left)
    }
    return wanted == state.rule ? nil : wanted
  }

  private var releases: [Release] { reports.compactMap(\.release) }

  private var replacement: RecordedRule? {
    let etcd = releases.filter { $0 != .ownRules }.min()
    if let version = state.decidedVersion, reports.contains(.holding(version)) {
      return replacement(heldAt: version, beside: etcd ?? (hasNewestEtcd ? releases.first : nil))
    }
    guard let etcd, etcd < .ownRules else { return isRecordOutdated ? .newest : nil }
    let (seen, old) = (RecordedRule.oldest(etcd), state.rule ?? .newest)
    return isComplete || old.presence == .left || seen.isOlder(than: old) ? seen : nil
  }

  private func replacement(heldAt version: Release, beside etcd: Release?) -> RecordedRule? {
    guard let etcd else {
      // The release that has left the cluster is the one that a rollback brings back, unless it is newer.
      let isKept = state.rule.map {
        $0.version == version && (!$0.namesNewerEtcd || releases.contains($0.release))
      }
      return isComplete && isKept != true ? .held(version) : nil
    }
    let seen = RecordedRule(etcd: etcd, heldAt: version)
    // A silent member may be an older etcd.
    let isOldest = state.rule.map { $0.presence ?? .left == .left || seen.isOlder(than: $0) }
    return isComplete || isOldest ?? !seen.namesNewerEtcd ? seen : nil
  }

  /// Whether the recorded release can no longer be a member. The record must not stay then, because it
  /// would rule again without a cluster version: after an export, or after a restore with etcd's tools.
  private var isRecordOutdated: Bool {
    guard let old = state.rule, old.version < .ownVersion else { return false }
    // Another member may still reach an older etcd, and would record it again.
    let areAllNewest = isComplete && reports.allSatisfy { $0 == .release(.ownRules) }
    guard state.decidedVersion == nil else { return areAllNewest && state.excludesOlderReleases }
    return areAllNewest || hasNewestEtcd && old.release.behaviour.makesLegacyAnnouncements
  }
}
