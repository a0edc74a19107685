import Actors
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

struct RenewalTests {
  @Test func aKnownLeaseWaitsForASlowDiskNoLongerThanAWholeTick() throws {
    let harness = try StoreHarness()
    harness.becomeLeader()
    try harness.apply(.leaseGrant, Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (1, 5) })
    let reads = [.leaseKeepAlive(1), .leaseKeepAlive(2), .leases].map {
      harness.read($0, atLeast: 3)
    }
    func answers() -> [Int] {
      harness.settle()
      return reads.map { id in harness.record.replies.count { $0.id == id } }
    }
    harness.store.inbox.send(.tick)
    #expect(answers() == [0, 0, 0])
    harness.store.inbox.send(.tick)
    #expect(answers() == [1, 0, 0])
    try harness.apply(.leaseGrant, Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (2, 9) })
    #expect(answers() == [1, 1, 1])
    let times = try reads.prefix(2).map {
      try harness.message(Etcdserverpb_LeaseKeepAliveResponse.self, $0)?.ttl
    }
    #expect(times == [5, 9])
  }
}
