import ApusConfiguration
import StoreActor
import Testing

@testable import ApusBootstrap
@testable import ApusClientAPI
@testable import ApusMember

@Suite struct VersionTests {
  private func successor(of minor: Int, lowest: Int, downgradeTo target: Int? = nil) -> Int? {
    let job = DowngradeInfo(isEnabled: target != nil, targetVersion: "3.\(target ?? 0).0")
    return Release(3, minor).successor(lowest: Release(3, lowest), downgrade: job)?.minor
  }

  private func cluster(_ version: String?, oldest: Release? = nil) -> Membership {
    Membership(
      members: [1, 2].map { MemberRecord(id: $0, peerURLs: []) }, removed: [],
      clusterVersion: version, oldestRelease: oldest)
  }

  @Test func theClusterVersionOnlyRises() {
    #expect(successor(of: 5, lowest: 6) == 6)
    #expect(successor(of: 5, lowest: 5) == nil)
    #expect(successor(of: 5, lowest: 4) == nil)
  }

  @Test func aDowngradeLowersItByOneToItsTargetAndNothingRaisesIt() {
    #expect(successor(of: 7, lowest: 7, downgradeTo: 6) == 6)
    #expect(successor(of: 6, lowest: 7, downgradeTo: 6) == nil)
    #expect(successor(of: 5, lowest: 4, downgradeTo: 4) == 4)
    #expect(successor(of: 5, lowest: 6, downgradeTo: 4) == nil)
    #expect(successor(of: 6, lowest: 4, downgradeTo: 4) == nil)
  }

  @Test func aCompatibleMemberHoldsTheVersionButNeverReportsLessThanTheCluster() {
    func reported(_ target: WayBackConfiguration.Target, _ version: String?) -> Release {
      target.reportedVersion(in: cluster(version))
    }
    #expect(reported(.off, "3.5.0") == .own)
    #expect(reported(.auto, nil) == Release(3, 5).imitated)
    #expect(reported(.auto, "3.0.0") == Release(3, 5).imitated)
    #expect(reported(.auto, "3.6.0") == Release(3, 6).imitated)
    #expect(reported(.etcd36, "3.5.0") == Release(3, 6).imitated)
    #expect(reported(.etcd35, "3.7.0") == .own)
  }

  @Test func theRulesStayThoseOfTheEtcdThatHasLeft() {
    let (ours, etcd) = (Release(3, 5).imitated, Release(3, 5, 21))
    #expect(cluster("3.5.0", oldest: ours).oldestReleaseToRecord(among: [ours, etcd]) == etcd)
    let left = cluster("3.5.0", oldest: Release("3.5.21+left"))
    #expect(
      cluster("3.5.0", oldest: etcd).oldestReleaseToRecord(among: [ours, ours])
        == left.oldestRelease)
    #expect(left.applyRules == ApplyRules(etcd))
    #expect(left.oldestReleaseToRecord(among: [ours, ours]) == nil)
    #expect(left.oldestReleaseToRecord(among: [ours]) == nil)
    #expect(left.oldestReleaseToRecord(among: [ours, etcd]) == etcd)
    #expect(cluster("3.5.0").oldestReleaseToRecord(among: [ours, .own]) == ours)
    #expect(cluster("3.5.0").oldestReleaseToRecord(among: [ours]) == nil)
    #expect(cluster("3.5.0").oldestReleaseToRecord(among: [.own, .own]) == nil)
  }

  @Test func aReleaseThatCannotReturnIsNoLongerRecorded() {
    func record(at version: String, among: [Release] = [.own], hasEtcd: Bool = false) -> Release? {
      cluster(version, oldest: Release(3, 5, 1))
        .oldestReleaseToRecord(among: among, hasEtcd: hasEtcd)
    }
    #expect(record(at: "3.7.0", among: [.own, .own]) == .own)
    #expect(record(at: "3.7.0") == nil)
    #expect(record(at: "3.0.0", hasEtcd: true) == .own)
    #expect(record(at: "3.0.0") == nil)
    #expect(record(at: "3.0.0", among: [.own, .own]) == .own)
    #expect(record(at: "3.5.0", hasEtcd: true) == nil)
    #expect(cluster("3.7.0", oldest: .own).oldestReleaseToRecord(among: [.own]) == nil)
    #expect(cluster(nil, oldest: .own).applyRules == .complete)
  }

  @Test(arguments: [Release(3, 6, 9), .own]) func theRulesFollowANewerEtcd(_ etcd: Release) {
    let ours = Release(3, 5).imitated
    let (before, after) = (
      cluster("3.5.0", oldest: ours), cluster("3.5.0", oldest: ours.recording(etcd))
    )
    #expect(before.applyRules.forgetsRightsUnderAlarm && !after.applyRules.forgetsRightsUnderAlarm)
    #expect(
      before.oldestReleaseToRecord(among: [ours, etcd], hasEtcd: true) == after.oldestRelease)
    #expect(after.oldestReleaseToRecord(among: [ours, Release(3, 5, 9)]) == Release(3, 5, 9))
    #expect(ApplyRules(ours.recording(etcd)) == before.applyRules, "as release 0.4.0 reads it")
    #expect(before.oldestReleaseToRecord(among: [ours, .own]) == nil)
    #expect(after.oldestReleaseToRecord(among: [ours, etcd]) == nil)
    #expect(after.oldestReleaseToRecord(among: [ours]) == nil)
    #expect(after.oldestReleaseToRecord(among: [ours, ours]) == ours)
  }

  @Test(arguments: [5, 6]) func nestedTransactionsAreUnguardedOnlyBesideAnEarly36(minor: Int) throws
  {
    let (ours, etcd) = (Release(3, minor).imitated, Release(3, 6, 8))
    var membership = cluster("3.\(minor).0", oldest: ours.recording(etcd))
    #expect(membership.applyRules.guardsNestedTxns, "as release 0.5.0 has applied its log")
    let marked = try #require(membership.oldestReleaseToRecord(among: [ours, etcd]))
    #expect(marked.withoutMark == membership.oldestRelease, "so that 0.5.0 leaves it as it is")
    membership.oldestRelease = Release(marked.description)
    #expect(membership.applyRules == ApplyRules(etcd))
    #expect(membership.oldestReleaseToRecord(among: [ours, etcd]) == nil)
    #expect(membership.oldestReleaseToRecord(among: [ours]) == nil)
    let unmarked = try #require(membership.oldestReleaseToRecord(among: [ours, ours]))
    membership.oldestRelease = unmarked
    #expect(membership.applyRules.guardsNestedTxns)
  }

  @Test func aDowngradeEndsWhenEverybodyIsOfTheOlderRelease() {
    let job = DowngradeInfo(isEnabled: true, targetVersion: "3.7.0")
    #expect(Release(3, 7).isEnd(of: job, for: [Release(3, 7, 1), Release(3, 7, 0)]))
    #expect(!Release(3, 7).isEnd(of: job, for: [Release(3, 7, 1), Release(3, 8, 0)]))
    #expect(!Release(3, 8).isEnd(of: job, for: [Release(3, 7, 1)]))
    let ended = DowngradeInfo(isEnabled: false, targetVersion: "3.7.0")
    #expect(!Release(3, 7).isEnd(of: ended, for: [Release(3, 7, 1)]))
  }

  @Test func aTargetHasToBeOneMinorBelow() {
    #expect(DowngradeTarget("3.4")?.isOneMinorBelow(Release(3, 5)) == true)
    #expect(DowngradeTarget("3.3.9")?.isOneMinorBelow(Release(3, 5)) == false)
    #expect(DowngradeTarget("2.4")?.isOneMinorBelow(Release(3, 5)) == false)
    #expect(DowngradeTarget("3.18446744073709551615")?.isOneMinorBelow(Release(3, 5)) == false)
  }
}
