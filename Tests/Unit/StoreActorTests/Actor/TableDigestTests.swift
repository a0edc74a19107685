import ApusBase
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

@Test func theDigestOfLeasesAndRolesBelongsToOneEntry() throws {
  func digest(_ harness: StoreHarness, at index: LogIndex) -> UInt32? {
    harness.settle()
    return harness.store.digests.digest(at: index, harness.store.status)
  }
  let harness = try StoreHarness()
  try harness.apply(.leaseGrant, Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (1, 99) })
  try harness.apply(.leaseGrant, Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (2, 99) })
  try harness.apply(.leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = 2 })
  let first = try #require(digest(harness, at: 1))
  #expect(digest(harness, at: 2) != first && digest(harness, at: 3) == first)
  #expect(digest(harness, at: 4) == nil)

  try harness.apply(.authRoleAdd, Etcdserverpb_AuthRoleAddRequest.with { $0.name = "role" })
  let last = try #require(digest(harness, at: 4))
  #expect(last != first && digest(harness, at: 3) == nil)
  harness.halfASecond()
  #expect(digest(try StoreHarness(after: harness), at: 4) == last)
}
