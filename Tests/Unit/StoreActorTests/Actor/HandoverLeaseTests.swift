import ApusActors
import ApusBase
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// The leader of term 2 begins a handover when a lease of 600 s has 100 s left.
struct HandoverLeaseTests {
  private let harness: StoreHarness

  init() throws {
    harness = try StoreHarness()
    harness.becomeLeader()
    try harness.apply(
      .leaseGrant, Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (1, 600) })
    harness.settle()
    harness.now += 500_000_000_000
    harness.store.inbox.send(.prepareHandover {})
    harness.settle()
    harness.applyProposals()
  }

  private func secondsLeft(asLeaderOf term: Term) throws -> Int64? {
    harness.store.inbox.send(.role(.init(role: .follower, leader: 0, term: term)))
    harness.becomeLeader(term: term)
    let id = harness.read(.leaseTimeToLive(1, keys: false))
    harness.settle()
    return try harness.message(Etcdserverpb_LeaseTimeToLiveResponse.self, id)?.ttl
  }

  @Test func theSuccessorCountsOn() throws { #expect(try secondsLeft(asLeaderOf: 3) == 101) }

  @Test func aLeaderInBetweenMayHaveRenewedIt() throws {
    harness.apply([], term: 3)
    #expect(try secondsLeft(asLeaderOf: 4) == 601)
  }

  @Test func aNewLeaseWithTheSameIDKeepsItsTime() throws {
    harness.store.inbox.send(.prepareHandover {})
    harness.settle()
    try harness.apply(.leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = 1 })
    try harness.apply(
      .leaseGrant, Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (1, 600) })
    harness.applyProposals()
    #expect(try secondsLeft(asLeaderOf: 3) == 601)
  }

  @Test func aRenewalAfterAFailedHandoverCounts() throws {
    let id = harness.read(.leaseKeepAlive(1))
    harness.settle()
    #expect(harness.reply(to: id) == nil)
    harness.applyProposals()
    #expect(harness.reply(to: id) != nil)
    #expect(try secondsLeft(asLeaderOf: 3) == 601)
  }
}
