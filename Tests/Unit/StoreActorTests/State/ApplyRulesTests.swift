import ApusBase
import ApusCompatibility
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusStorage
@testable import StoreActor

private let forbiddenDelete = Etcdserverpb_DeleteRangeRequest.with { $0.key = Data("z".utf8) }

extension Applier {
  /// The cause of a dispute about the last entry.
  fileprivate var dispute: Dispute.Cause? {
    machine.dispute?.index == machine.applied ? machine.dispute?.cause : nil
  }

  /// Beside members of this release.
  fileprivate mutating func beside(_ release: String) throws {
    let version = try #require(Release(release))
    let told = PublishedMember(id: 9, name: "", clientURLs: [], rule: .oldest(version))
    try apply(
      InternalRequestEnvelope.wrap(
        .clusterMemberAttributesSet, payload: told.encoded, requestID: 1))
    try apply(
      .clusterVersionSet,
      Membershippb_ClusterVersionSetRequest.with { $0.ver = "3.\(version.minor).0" })
  }

  fileprivate mutating func raise(_ alarm: Etcdserverpb_AlarmType, isOn: Bool = true) throws {
    try apply(
      .alarm,
      Etcdserverpb_AlarmRequest.with {
        $0.action = isOn ? .activate : .deactivate
        $0.memberID = 5
        $0.alarm = alarm
      })
  }
}

private func put(_ key: String) -> Etcdserverpb_RequestOp {
  .with { $0.requestPut.key = Data(key.utf8) }
}

private func nested(_ operation: Etcdserverpb_RequestOp, levels: Int) -> Etcdserverpb_TxnRequest {
  (0..<levels).reduce(.with { $0.success = [operation] }) { inner, _ in
    .with { $0.success = [.with { $0.requestTxn = inner }] }
  }
}

@Suite struct ApplyRulesTests {
  @Test func theReleaseIsStoredAndPublishedInBothForms() throws {
    var applier = Applier()
    try applier.beside("3.5.9")
    let write = applier.output.writes.first { $0.key == BackendKey.oldestRelease }
    #expect(write?.bucket == .cluster && write?.value == Bytes("3.5.9".utf8))
    var old = Applier()
    let told = PublishedMember(id: 9, name: "n", clientURLs: ["u"], rule: .oldest(Release(3, 4, 5)))
    #expect(try PublishedMember(decoding: told.encoded) == told)
    try old.apply(
      LegacyRequest.memberAttributes(id: 1, member: 9, attributes: told.attributesJSON).encoded())
    #expect(old.machine.membership.versions.rule == .oldest(Release(3, 4, 5)))
    // Without one nothing is taken back.
    try old.apply(
      LegacyRequest.memberAttributes(id: 1, member: 9, attributes: "{}").encoded())
    #expect(old.machine.membership.versions.rule == .oldest(Release(3, 4, 5)))
  }

  @Test func putsInNestedTransactionsUnderNospace() throws {
    for (release, isApplied) in [("3.6.13", true), ("3.6.14", false)] {
      var applier = Applier()
      try applier.beside(release)
      try applier.raise(.nospace)
      try applier.apply(.txn, nested(put("k"), levels: 1))
      #expect((applier.failure == nil) == isApplied, "\(release)")
      #expect(applier.dispute == .nestedPutWithoutSpace)
      try applier.apply(.txn, nested(put("k"), levels: 0))
      #expect(applier.failure == .noSpace && applier.dispute == nil)
    }
  }

  /// `applierV3backend.Alarm` and `restoreAlarms` in etcd 3.5.33: each replaces the whole chain of appliers.
  @Test func ofTwoAlarmsOneIsInForce() throws {
    let write = Etcdserverpb_PutRequest.with { $0.key = Data("k".utf8) }
    let delete = Etcdserverpb_DeleteRangeRequest.with { $0.key = Data("k".utf8) }
    for (release, isOld) in [("3.5.33", true), ("3.6.0", false)] {
      var applier = Applier()
      try applier.beside(release)
      try applier.raise(.corrupt)
      try applier.raise(.nospace)
      try applier.apply(.deleteRange, delete)
      #expect(applier.failure == (isOld ? nil : .corrupt))
      try applier.apply(.put, write)
      #expect(applier.failure == (isOld ? .noSpace : .corrupt))
      try applier.raise(.corrupt, isOn: false)
      try applier.apply(.put, write)
      #expect(applier.failure == (isOld ? nil : .noSpace))
      try applier.raise(.nospace, isOn: false)
      try applier.apply(.put, write)
      #expect(applier.failure == nil)
    }
    let both = AlarmSet([.init(member: 1, kind: .nospace), .init(member: 2, kind: .corrupt)])
    #expect(both.onlyKind == .corrupt)
  }

  @Test func deeplyNestedTransactionsAreApplied() throws {
    var applier = Applier()
    for levels in [49, 60, 127, 1000] {
      try applier.apply(.txn, nested(put("k\(levels)"), levels: levels), id: 7)
      #expect(applier.output.effects.changes.count == 1, "\(levels)")
    }
  }

  @Test func permissionsOnEmptyRanges() throws {
    let grant = Etcdserverpb_AuthRoleGrantPermissionRequest.with {
      $0.name = "r"
      $0.perm.key = Data("b".utf8)
      $0.perm.rangeEnd = Data("a".utf8)
    }
    for (release, isApplied) in [("3.5.7", true), ("3.5.8", false)] {
      var applier = try Applier.withUsers()
      try applier.beside(release)
      let revision = applier.machine.auth.revision
      let refusal = try applier.refusal(.authRoleGrantPermission, grant, by: "root")
      #expect((refusal == nil) == isApplied && applier.dispute == .emptyPermission)
      #expect(applier.machine.auth.revision == revision + (isApplied ? 1 : 0), "\(release)")
    }
  }

  @Test func aRangeInTheLogNeedsItsPermission() throws {
    var applier = try Applier.withUsers()
    let read = Etcdserverpb_RangeRequest.with { $0.key = forbiddenDelete.key }
    #expect(try applier.refusal(.range, read) == .permissionDenied)
  }

  @Test func rootEndsALeaseWithAnOlderToken() throws {
    for (release, isApplied) in [("3.4.26", false), ("3.4.27", true)] {
      var applier = try Applier.withUsers()
      try applier.beside(release)
      let root = applier.caller("root")
      try applier.apply(
        .leaseGrant, Etcdserverpb_LeaseGrantRequest.with { $0.id = 1 }, by: root)
      try applier.apply(
        .put,
        Etcdserverpb_PutRequest.with {
          $0.key = Data("k".utf8)
          $0.lease = 1
        }, by: root)
      try applier.change(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = "new" })
      try applier.apply(
        .leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = 1 }, by: root)
      #expect((applier.failure == nil) == isApplied, "\(release)")
      #expect(applier.dispute == .outdatedLogin)
    }
  }

  @Test(arguments: ["3.4.23", "3.5.1", "3.5.37", "3.5.38"])
  func permissionsAreCheckedDuringAnAlarm(release: String) throws {
    var applier = try Applier.withUsers()
    try applier.beside(release)
    #expect(try applier.refusal(.deleteRange, forbiddenDelete) == .permissionDenied)
    #expect(applier.machine.dispute == nil)
    try applier.raise(.nospace)
    #expect(try applier.refusal(.deleteRange, forbiddenDelete) == .permissionDenied)
    #expect(applier.dispute == .permissionUnderAlarm)
    #expect(applier.machine.dispute?.concernsUsers == false)
    #expect(try applier.refusal(.authUserList, Etcdserverpb_AuthUserListRequest()) != nil)
    #expect(applier.dispute == nil, "a read changes nothing")
    #expect(
      try applier.refusal(.authDisable, Etcdserverpb_AuthDisableRequest()) == .permissionDenied)
    #expect(applier.dispute == .permissionUnderAlarm)
    // An etcd that has disabled authentication goes on to apply what Apus refuses.
    try applier.raise(.nospace, isOn: false)
    #expect(try applier.refusal(.deleteRange, forbiddenDelete) == .permissionDenied)
    #expect(applier.dispute == .permissionAfterDispute)
  }

  @Test(arguments: [("3.5.1", true), ("3.5.37", false)])
  func anOutdatedLoginDuringAnAlarm(release: String, isApplied: Bool) throws {
    var applier = try Applier.withUsers()
    try applier.beside(release)
    let (root, app) = (applier.caller("root"), applier.caller("app"))
    try applier.change(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = "new" })
    try applier.apply(.deleteRange, forbiddenDelete, by: root)
    #expect(applier.failure == .authRevisionOld)
    try applier.raise(.nospace)
    try applier.apply(.deleteRange, forbiddenDelete, by: root)
    #expect((applier.failure == nil) == isApplied && applier.dispute != nil)
    try applier.apply(.deleteRange, forbiddenDelete, by: app)
    #expect(applier.failure != nil)
    // An Apus member announces itself in this way after its restart.
    try applier.beside(release)
    try applier.apply(.deleteRange, forbiddenDelete, by: root)
    #expect((applier.failure == nil) == isApplied)
  }

  @Test(arguments: [("3.5.1", true), ("3.6.0", false)])
  func anOlderBackupSkipsPermissionsAsItsWriterDid(release: String, isApplied: Bool) throws {
    var applier = try Applier.withUsers()
    applier.machine.settings.imitatesOldestEtcd = true
    try applier.beside(release)
    #expect(try applier.refusal(.deleteRange, forbiddenDelete) == .permissionDenied)
    try applier.raise(.nospace)
    #expect((try applier.refusal(.deleteRange, forbiddenDelete) == nil) == isApplied)
  }

  @Test(arguments: [("3.5.1", true), ("3.5.28", false), (nil, false)])
  func aForbiddenNestedPutIsAppliedOnlyBesideAKnownOldPatch(release: String?, isApplied: Bool)
    throws
  {
    var applier = try Applier.withUsers()
    if let release { try applier.beside(release) }
    try applier.apply(
      .clusterVersionSet, Membershippb_ClusterVersionSetRequest.with { $0.ver = "3.5.0" })
    #expect(try applier.refusal(.txn, nested(put("z"), levels: 0)) == .permissionDenied)
    #expect(applier.dispute == nil, "every release refuses it")
    #expect((try applier.refusal(.txn, nested(put("z"), levels: 1)) == nil) == isApplied)
    #expect(applier.dispute == .transactionPermissions)
  }

  @Test(arguments: [("3.6.18", true), ("3.7.1", false)])
  func aReadAtAFutureRevisionIsDisputed(release: String, isDisputed: Bool) throws {
    var applier = Applier()
    try applier.beside(release)
    let range = Etcdserverpb_RequestOp.with {
      ($0.requestRange.key, $0.requestRange.revision) = (Data("k".utf8), 99)
    }
    try applier.apply(.txn, Etcdserverpb_TxnRequest.with { $0.success = [put("k"), range] })
    #expect(applier.failure == .futureRevision)
    #expect(applier.dispute == (isDisputed ? .unavailableRevision : nil))
  }

  @Test func theGraverAlarmReturnsWhenAMemberHasStarted() throws {
    var applier = Applier()
    try applier.beside("3.5.37")
    try applier.raise(.corrupt)
    try applier.raise(.nospace)
    try applier.apply(.deleteRange, forbiddenDelete)
    #expect(applier.failure == nil && applier.dispute == .twoAlarms)
    try applier.beside("3.5.37")
    try applier.apply(.deleteRange, forbiddenDelete)
    #expect(applier.failure == .corrupt && applier.dispute == .twoAlarms)
  }
}
