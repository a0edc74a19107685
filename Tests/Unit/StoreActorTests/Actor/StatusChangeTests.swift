import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// Client servers cache the status, and would otherwise judge calls by the old one until their next tick.
@Test func theMemberHearsOfChangesOfAccessAlarmsAndVersions() throws {
  let harness = try StoreHarness()
  func changes(_ kind: InternalRequestEnvelope.Kind, _ request: some SwiftProtobuf.Message) throws
    -> Int
  {
    harness.forget()
    try harness.apply(kind, request)
    harness.settle()
    return harness.record.statusChanges
  }
  #expect(
    try changes(.leaseGrant, Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (1, 99) }) == 0
  )
  #expect(try changes(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = "role" }) == 1)
  #expect(
    try changes(
      .alarm, Etcdserverpb_AlarmRequest.with { ($0.action, $0.alarm) = (.activate, .nospace) }) == 1
  )
  #expect(
    try changes(.clusterVersionSet, Membershippb_ClusterVersionSetRequest.with { $0.ver = "3.7.0" })
      == 1)
}
