import ApusBase
import ApusCompatibility
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusStorage
@testable import StoreActor

extension Applier {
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
      try applier.apply(.txn, nested(put("k"), levels: 0))
      #expect(applier.failure == .noSpace)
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
      #expect((refusal == nil) == isApplied)
      #expect(applier.machine.auth.revision == revision + (isApplied ? 1 : 0), "\(release)")
    }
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
    }
  }

  @Test func nobodyIsAskedForRightsWhileAnAlarmIsOn() throws {
    let delete = Etcdserverpb_DeleteRangeRequest.with { $0.key = Data("z".utf8) }
    let role = Etcdserverpb_AuthRoleAddRequest.with { $0.name = "more" }
    for (release, isAsked) in [("3.5.33", false), ("3.6.0", true)] {
      var applier = try Applier.withUsers()
      try applier.beside(release)
      #expect(try applier.refusal(.deleteRange, delete) == .permissionDenied)
      try applier.raise(.nospace)
      #expect((try applier.refusal(.deleteRange, delete) != nil) == isAsked, "\(release)")
      #expect((try applier.refusal(.authRoleAdd, role) != nil) == isAsked, "\(release)")
      // What has no effect is for its caller alone.
      let users = Etcdserverpb_AuthUserListRequest()
      #expect(try applier.refusal(.authUserList, users) == .permissionDenied)
      try applier.raise(.nospace, isOn: false)
      #expect(try applier.refusal(.deleteRange, delete) == .permissionDenied)
    }
  }
}
