import ApusBase
import Testing

@testable import ApusCompatibility

@Suite final class PeerVersionsTests {
  private var versions = PeerVersions()

  private func found(
    version: String?, oldest: Release? = nil, _ presence: RecordedRule.Presence = .unstated
  ) {
    versions.state = VersionState(
      clusterVersion: version, rule: oldest.map { .oldest($0, presence) })
    versions.peers.merge([2: .init(), 3: .init()]) { old, _ in old }
  }

  private func answer(
    _ peer: MemberID, _ release: Release?, askedAt: UInt64, isEtcd: Bool = false,
    cluster: Release? = nil
  ) {
    var answer = release.map { VersionAnswer(.release($0), clusterVersion: cluster) }
    answer?.isNewestEtcd = isEtcd
    versions.ended(questionTo: peer, of: Instant(nanoseconds: askedAt), with: answer)
  }

  @Test(arguments: [nil, "3.0.0", "3.5.0"])
  func aFounderOf34MayBeHiddenUntilTheClusterHasAVersion(version: String?) {
    found(version: version)
    answer(2, .ownRules, askedAt: 1)
    answer(3, nil, askedAt: 1)
    #expect(versions.mayHaveEtcd34 == (version != "3.5.0") && !versions.hasEtcd34)
  }

  @Test func theFirstVersionIs30IfAMemberIsUnreachable() {
    found(version: nil)
    answer(2, Release(3, 4, 23), askedAt: 1)
    #expect(versions.isUndecided)
    answer(2, nil, askedAt: 2)
    answer(3, .ownRules, askedAt: 1)
    #expect(!versions.isUndecided && versions.hasEtcd34)
    #expect(versions.versionChange == .clusterVersion(Release(3, 0)))
  }

  @Test func theVersionRisesOnlyOnAnswersThatAreStillTrue() {
    found(version: "3.5.0")
    answer(2, .ownRules, askedAt: 1)
    versions.peers[2]?.changedAt = Instant(nanoseconds: 3)
    answer(3, .ownRules, askedAt: 4)
    #expect(versions.versionChange == nil)
    answer(2, nil, askedAt: 4)
    #expect(versions.versionChange == nil)
    answer(2, Release(3, 6, 1), askedAt: 5)
    // The response to an older question arrives last.
    answer(2, .ownRules, askedAt: 2)
    #expect(versions.versionChange == .clusterVersion(Release(3, 6)))
  }

  @Test(arguments: [false, true]) func aPeerThatHasNeverAnsweredMayRunTheRecordedRelease(
    hasLeft: Bool
  ) {
    found(version: "3.5.0", oldest: Release(3, 5, 1), hasLeft ? .left : .unstated)
    versions.own = .holding(Release(3, 5))
    answer(3, .ownRules, askedAt: 1, isEtcd: true)
    #expect(versions.ruleToRecord(since: .zero) == (hasLeft ? RecordedRule("3.5.7001") : nil))
    versions.own = .release(.ownRules)
    answer(3, Release(3, 5, 30), askedAt: 2)
    let expected = hasLeft ? RecordedRule("3.5.30") : nil
    #expect(versions.ruleToRecord(since: .zero) == expected)
  }

  @Test func anEtcdThatIsKeptOutIsNotRecorded() {
    let etcd = Release(3, 5, 1)
    found(version: nil)
    versions.leader = 2
    answer(3, etcd, askedAt: 1)
    #expect(versions.ruleToRecord(since: .zero) == nil)
    answer(2, .ownRules, askedAt: 1)
    #expect(versions.ruleToRecord(since: .zero) == .oldest(etcd))
    answer(2, .ownRules, askedAt: 2, cluster: Release(3, 7))
    #expect(versions.ruleToRecord(since: .zero) == nil)
    found(version: "3.7.0")
    #expect(versions.ruleToRecord(since: .zero) == nil)
    found(version: "3.0.0")
    #expect(versions.ruleToRecord(since: .zero) == .oldest(etcd))
  }

  @Test func aLostVersionComesOnlyFromACurrentAnswerOfTheLeader() {
    found(version: nil)
    answer(2, .ownRules, askedAt: 1, cluster: Release(3, 7))
    #expect(versions.lostVersion == nil)
    versions.leader = 2
    #expect(versions.lostVersion == .clusterVersion(Release(3, 7)))
    found(version: "3.6.0")
    #expect(versions.lostVersion == nil)
    found(version: nil)
    answer(2, nil, askedAt: 2)
    #expect(versions.lostVersion == nil)
  }

  @Test func anyConnectedPeerShowsThatTheVersionIsLostUnlessAnotherContradictsIt() {
    found(version: nil)
    versions.leader = 1
    answer(2, .ownRules, askedAt: 1, cluster: Release(3, 7))
    answer(3, Release(3, 6, 5), askedAt: 1)
    #expect(!versions.isVersionLost && versions.versionChange == .clusterVersion(Release(3, 6)))
    versions.peers[2]?.hasConnected = true
    answer(2, nil, askedAt: 2)
    #expect(versions.isVersionLost && versions.versionChange == .clusterVersion(Release(3, 7)))
    #expect(versions.ruleToRecord(since: .zero) == nil)
    answer(3, Release(3, 6, 5), askedAt: 2, cluster: Release(3, 6))
    #expect(!versions.isVersionLost)
  }

  @Test func aReplayedVersionExcludesAnExportButNotTheMembersAfterADowngrade() {
    found(version: "3.7.0")
    #expect(!versions.excludesOlderPeers)
    answer(3, Release(3, 6, 5), askedAt: 1)
    #expect(versions.excludesOlderPeers)
    answer(2, Release(3, 6, 5), askedAt: 1, cluster: Release(3, 6))
    #expect(!versions.excludesOlderPeers)
  }

  @Test func aHangingFounderDoesNotDelayTheRepetitionOfTheRecord() {
    found(version: "3.0.0", oldest: Release(3, 5, 1))
    versions.proposedRule = RecordedRule("3.5.1")
    #expect(versions.ruleToRepeat == nil)
    answer(2, .ownRules, askedAt: 1)
    #expect(versions.isUndecided && versions.ruleToRepeat == RecordedRule("3.5.1"))
  }

  @Test(arguments: ["3.5.0", "3.7.0"]) func theRuleIsRepeatedAfterATakeover(version: String) {
    found(version: version, oldest: Release(3, 5, 30))
    answer(2, .ownRules, askedAt: 1, isEtcd: true)
    #expect(versions.ruleToRepeat == nil, "the silent member may be an older etcd")
    answer(3, .ownRules, askedAt: 1)
    #expect((versions.ruleToRepeat != nil) == (version == "3.5.0"), "a start may be a takeover")
    versions.mayHaveTakeover = false
    answer(2, .ownRules, askedAt: 2, isEtcd: true)
    #expect(versions.ruleToRepeat == nil)
    answer(2, .ownRules, askedAt: 3)
    #expect(versions.ruleToRepeat == (version == "3.5.0" ? versions.state.rule : nil))
  }

  @Test func anOlderReleaseThatAnotherMemberRecordsAgainStays() {
    found(version: "3.0.0", oldest: Release(3, 5, 1))
    answer(2, .ownRules, askedAt: 1, isEtcd: true)
    versions.proposedRule = versions.ruleToRecord(since: .zero)
    #expect(versions.proposedRule == .newest)
    answer(2, .ownRules, askedAt: 2, isEtcd: true)
    #expect(versions.ruleToRecord(since: .zero) == nil && versions.ruleToRepeat == nil)
    versions.peers[2]?.changedAt = Instant(nanoseconds: 3)
    answer(2, .ownRules, askedAt: 3, isEtcd: true)
    #expect(versions.ruleToRecord(since: .zero) == .newest)
  }

  @Test func aSilentPeerDoesNotDelayWhatAnotherHasSaid() {
    found(version: "3.5.0", oldest: Release(3, 5, 1))
    versions.own = .holding(Release(3, 5))
    versions.ended(questionTo: 2, of: Instant(nanoseconds: 1), with: VersionAnswer(versions.own))
    answer(2, nil, askedAt: 3)
    answer(3, .ownRules, askedAt: 3, isEtcd: true)
    #expect(versions.ruleToRecord(since: .zero) == RecordedRule("3.5.7001"))
    #expect(versions.ruleToRecord(since: Instant(nanoseconds: 2)) == nil)
  }
}
