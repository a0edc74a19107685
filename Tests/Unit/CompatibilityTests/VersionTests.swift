import ApusBase
import Testing

@testable import ApusCompatibility

private func cluster(_ version: String?, rule: String? = nil) -> VersionState {
  VersionState(clusterVersion: version, rule: rule.flatMap(RecordedRule.init))
}

extension VersionState {
  /// What a member of a cluster of two records, as text.
  fileprivate func record(among reports: String..., hasEtcd: Bool = false) -> String? {
    RuleChoice(
      state: self, reports: reports.compactMap(ReportedVersion.init),
      isComplete: reports.count == 2,
      hasNewestEtcd: hasEtcd
    ).change?.description
  }
}

@Suite struct VersionTests {
  private func change(at minor: Int, among members: String..., downgradeTo target: Int? = nil)
    -> Announcement?
  {
    var known = PeerVersions()
    known.state = cluster("3.\(minor).0")
    known.state.downgrade = DowngradeInfo(
      isEnabled: target != nil, targetVersion: "3.\(target ?? 0).0")
    let reports = members.compactMap(ReportedVersion.init)
    known.own = reports[0]
    for (id, report) in zip(MemberID(2)..., reports.dropFirst()) {
      known.peers[id] = PeerVersions.Peer()
      known.ended(questionTo: id, of: .zero, with: VersionAnswer(report))
    }
    return known.versionChange
  }

  @Test(arguments: [
    ("3.5.21", RecordedRule.oldest(Release(3, 5, 21))),
    ("3.5.21+left", .oldest(Release(3, 5, 21), .left)),
    ("3.6.8+present", .oldest(Release(3, 6, 8), .present)), ("3.7.1", .newest),
    ("3.5.999", .held(Release(3, 5))), ("3.5.7001", .newer(Release(3, 7, 1), than: Release(3, 5))),
    ("3.5.6008+present", .newer(Release(3, 6, 8), .present, than: Release(3, 5))),
  ])
  func rulesAreWrittenAsEarlierReleasesWroteThem(text: String, rule: RecordedRule) {
    #expect(RecordedRule(text) == rule && rule.description == text)
  }

  @Test func theClusterVersionOnlyRises() {
    #expect(change(at: 5, among: "3.6.2") == .clusterVersion(Release(3, 6)))
    #expect(change(at: 5, among: "3.7.1", "3.5.999") == nil)
    #expect(change(at: 5, among: "3.4.23") == nil)
  }

  @Test func aDowngradeLowersItByOneToItsTargetAndNothingRaisesIt() {
    #expect(change(at: 7, among: "3.7.1", downgradeTo: 6) == .clusterVersion(Release(3, 6)))
    #expect(change(at: 6, among: "3.7.1", downgradeTo: 6) == nil)
    #expect(change(at: 5, among: "3.4.23", downgradeTo: 4) == .clusterVersion(Release(3, 4)))
    #expect(change(at: 5, among: "3.6.2", downgradeTo: 4) == nil)
    #expect(change(at: 6, among: "3.4.23", downgradeTo: 4) == nil)
  }

  @Test func aDowngradeEndsWhenEverybodyIsOfTheOlderRelease() {
    #expect(change(at: 7, among: "3.7.1", "3.7.0", downgradeTo: 7) == .endOfDowngrade)
    #expect(change(at: 7, among: "3.7.1", "3.8.0", downgradeTo: 7) == nil)
    #expect(change(at: 8, among: "3.7.1", downgradeTo: 7) == .clusterVersion(Release(3, 7)))
    #expect(change(at: 7, among: "3.7.1") == nil)
  }

  @Test func aCompatibleMemberHoldsTheVersionButNeverReportsLessThanTheCluster() {
    func reported(_ target: String, _ version: String?) -> String? {
      WayBackTarget(target)?.reportedVersion(in: cluster(version)).description
    }
    #expect(reported("off", "3.5.0") == "3.7.1")
    #expect(reported("auto", nil) == "3.5.999")
    #expect(reported("auto", "3.0.0") == "3.5.999")
    #expect(reported("auto", "3.6.0") == "3.6.999")
    #expect(reported("3.6", "3.5.0") == "3.6.999")
    #expect(reported("3.5", "3.7.0") == "3.7.1")
    #expect(reported("3.4", nil) == nil)
  }

  @Test func theRulesStayThoseOfTheEtcdThatHasLeft() {
    let (ours, etcd) = ("3.5.999", "3.5.21")
    #expect(cluster("3.5.0", rule: ours).record(among: ours, etcd) == etcd)
    #expect(cluster("3.5.0", rule: etcd).record(among: ours, ours) == "3.5.21+left")
    let left = cluster("3.5.0", rule: "3.5.21+left")
    #expect(left.applyRules == Release(3, 5, 21).behaviour && left.oldestEtcd == nil)
    #expect(left.record(among: ours, ours) == nil)
    #expect(left.record(among: ours) == nil)
    #expect(left.record(among: ours, etcd) == etcd)
    #expect(cluster("3.5.0").record(among: ours, "3.7.1") == ours)
    #expect(cluster("3.5.0").record(among: ours) == nil)
    #expect(cluster("3.5.0").record(among: "3.7.1", "3.7.1") == nil)
  }

  @Test func aReleaseThatCannotReturnIsNoLongerRecorded() {
    let own = "3.7.1"
    func old(at version: String) -> VersionState { cluster(version, rule: "3.5.1") }
    #expect(old(at: "3.7.0").record(among: own, own) == own)
    #expect(old(at: "3.7.0").record(among: own) == nil)
    #expect(old(at: "3.0.0").record(among: own, hasEtcd: true) == own)
    #expect(old(at: "3.0.0").record(among: own) == nil)
    #expect(old(at: "3.0.0").record(among: own, own) == own)
    #expect(old(at: "3.5.0").record(among: own, hasEtcd: true) == nil)
    #expect(cluster("3.7.0", rule: own).record(among: own) == nil)
    #expect(cluster(nil, rule: own).applyRules == .complete)
  }

  @Test(arguments: [("3.6.9", "3.5.6009"), ("3.7.1", "3.5.7001")])
  func theRulesFollowANewerEtcd(_ etcd: String, _ rule: String) {
    let ours = "3.5.999"
    let (before, after) = (cluster("3.5.0", rule: ours), cluster("3.5.0", rule: rule))
    #expect(before.applyRules.heedsOneAlarm && !after.applyRules.heedsOneAlarm)
    #expect(before.record(among: ours, etcd, hasEtcd: true) == rule)
    #expect(after.record(among: ours, "3.5.9") == "3.5.9")
    #expect(before.record(among: ours, "3.7.1") == nil)
    #expect(after.record(among: ours, etcd) == nil)
    #expect(after.record(among: ours) == nil)
    #expect(after.record(among: ours, ours) == ours)
  }

  @Test(arguments: [(5, "3.5.6008"), (6, "3.6.8")])
  func nestedTransactionsAreUnguardedOnlyBesideAnEarly36(minor: Int, rule: String) throws {
    let (version, ours, etcd) = ("3.\(minor).0", "3.\(minor).999", "3.6.8")
    let unmarked = cluster(version, rule: rule)
    #expect(unmarked.applyRules.guardsNestedTxns, "as release 0.5.0 has applied its log")
    #expect(unmarked.record(among: ours, etcd) == rule + "+present", "0.5.0 leaves it as it is")
    let marked = cluster(version, rule: rule + "+present")
    #expect(marked.applyRules == Release(3, 6, 8).behaviour)
    #expect(marked.record(among: ours, etcd) == nil)
    #expect(marked.record(among: ours) == nil)
    let later = try #require(marked.record(among: ours, ours))
    #expect(cluster(version, rule: later).applyRules.guardsNestedTxns)
  }

  @Test func aJoinerAssumesTheRuleOfTheOldestMember() {
    func assumed(_ reports: String...) -> String? {
      RecordedRule(assumedFrom: reports.compactMap(ReportedVersion.init))?.description
    }
    #expect(assumed("3.5.999", "3.5.21", "3.7.1") == "3.5.21")
    #expect(assumed("3.6.8", "3.5.999") == "3.5.999")
    #expect(assumed("3.6.8", "3.6.999") == "3.6.8+present")
    #expect(assumed() == nil)
  }

  @Test(arguments: [
    ("3.6.2", true), ("3.6.0-rc.1+git", true), ("3.5.0", false), ("2.6.0", false),
    ("3.9223372036854775807.0", false),
  ])
  func aTargetHasToBeOneMinorBelow(target: String, fits: Bool) {
    #expect(Release(target)?.isOneMinorBelow(Release(3, 7)) == fits)
  }

  @Test func theOldestMemberDecides() {
    #expect(cluster(nil).applyRules == .complete)
    #expect(cluster("3.0.0").applyRules == .complete)
    #expect(cluster("3.0.0", rule: "3.5.9").applyRules == Release(3, 5, 9).behaviour)
    #expect(cluster("3.5.0", rule: "3.5.9").applyRules == Release(3, 5, 9).behaviour)
    // The record is older than the cluster's version. Without a mark, nested transactions are guarded.
    #expect(cluster("3.6.0", rule: "3.5.9").oldestRules == Release(3, 6, 9).behaviour)
    #expect(cluster("3.7.0", rule: "3.5.9").applyRules == .complete)
  }

  @Test(arguments: Release.newestChecked.dropLast())
  func anUnknownOrUncheckedPatchGetsTheStrictestRules(checked: Release) {
    let version = "\(checked.withoutPatch)"
    #expect(cluster(version).applyRules == checked.behaviour)
    #expect(!cluster(version).oldestRules.guardsPutsInTxns, "so the proposer checks")
    #expect(cluster(version, rule: "\(checked)").applyRules == checked.behaviour)
    let later = cluster(version, rule: "\(checked.minorText).\(checked.patch + 1)")
    #expect(later.applyRules == .complete && later.oldestRules == checked.behaviour)
  }

  @Test(arguments: [("3.5.35", true), ("3.5.36", false), ("3.5.37+left", true), ("3.5.999", true)])
  func outdatedLoginsAreRefusedOnlyBesideAnEtcdThatRefusesThem(rule: String, isAccepted: Bool) {
    let rules = cluster("3.5.0", rule: rule).applyRules
    #expect(rules.acceptsOutdatedLoginsUnderAlarm == isAccepted && rules.heedsOneAlarm)
  }

  @Test func peersAreToldOfAReleaseWithTheSameRules() {
    #expect(Release.ownRules.behaviour == Release.own.behaviour)
  }

  /// First patch releases, from etcd's own source.
  @Test(arguments: [
    ("3.4.24", "3.4.25", \Behaviour.refusesEmptyPermissions),
    ("3.5.7", "3.5.8", \.refusesEmptyPermissions),
    ("3.5.7", "3.6.0", \.refusesEmptyPermissions),
    ("3.4.26", "3.4.27", \.letsRootEndLeases),
    ("3.5.9", "3.5.10", \.letsRootEndLeases),
    ("3.4.41", "3.4.42", \.guardsNestedTxns),
    ("3.5.27", "3.5.28", \.guardsNestedTxns),
    ("3.4.43", "3.4.44", \.guardsPutsInTxns),
    ("3.5.29", "3.5.30", \.guardsPutsInTxns),
    ("3.6.10", "3.6.11", \.guardsPutsInTxns),
    ("3.4.45", "3.5.33", \.countsNestedPuts),
    ("3.6.13", "3.6.14", \.countsNestedPuts),
    ("3.7.0", "3.7.1", \.countsNestedPuts),
    ("3.4.27", "3.4.28", \.refusesLongPasswords),
    ("3.6.8", "3.6.9", \.guardsNestedTxns),
    ("3.5.31", "3.7.0", \.keepsLearnersInUpdates),
    ("3.6.11", "3.6.12", \.keepsLearnersInUpdates),
  ])
  func rulesBeganWithReleases(
    _ last: String, _ first: String, _ rule: any KeyPath<Behaviour, Bool> & Sendable
  ) throws {
    #expect(!(try #require(Release(last))).behaviour[keyPath: rule])
    #expect((try #require(Release(first))).behaviour[keyPath: rule])
  }
}
