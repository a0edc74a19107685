import ApusActors
import ApusBase
import ApusTestSupport
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import StoreActor

/// Renewals that pass the store by, in term 2, of lease 1.
struct RenewalTests {
  private static let second: UInt64 = 1_000_000_000

  private func harness(ttl: Int64 = 5) throws -> (StoreHarness, SharedLeases) {
    let harness = try StoreHarness(leaseCheckpointInterval: .seconds(300))
    harness.becomeLeader()
    try harness.apply(
      .leaseGrant, Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (1, ttl) })
    harness.settle()
    return (harness, harness.store.leases)
  }

  private func renewAtStore(_ harness: StoreHarness) throws -> Int64? {
    let read = harness.read(.leaseKeepAlive(1))
    harness.settle()
    return try harness.message(Etcdserverpb_LeaseKeepAliveResponse.self, read)?.ttl
  }

  @Test func theLeaseEndsWhenTheLastPromiseDoes() throws {
    let (harness, leases) = try harness()
    for _ in 0..<3 {
      harness.now += 4 * Self.second
      #expect(leases.renew(1, term: 2) == 5)
    }
    for _ in 0..<9 { harness.halfASecond() }
    #expect(harness.record.proposals.isEmpty)
    harness.halfASecond()
    #expect(harness.record.proposals.map(\.1) == [.leaseRevoke])
    #expect(leases.renew(1, term: 2) == nil)
  }

  @Test func eachSideCountsOnFromTheOther() throws {
    let (harness, leases) = try harness()
    for _ in 0..<2 {
      harness.now += 4 * Self.second
      #expect(leases.renew(1, term: 2) == 5)
      harness.now += 4 * Self.second
      #expect(try renewAtStore(harness) == 5)
    }
    harness.now += 4 * Self.second
    #expect(leases.renew(1, term: 2) == 5)
    let read = harness.read(.leaseTimeToLive(1, keys: false))
    harness.settle()
    #expect(try harness.message(Etcdserverpb_LeaseTimeToLiveResponse.self, read)?.ttl == 5)
  }

  @Test func whatIsOverdueUnknownOrRevokedIsLeftToTheStore() throws {
    let (overdue, leases) = try harness()
    #expect(leases.renew(2, term: 2) == nil)
    overdue.now += 5 * Self.second
    #expect(leases.renew(1, term: 2) == nil)
    let (revoked, others) = try harness()
    try revoked.apply(.leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = 1 })
    revoked.settle()
    #expect(others.renew(1, term: 2) == nil)
  }

  @Test func onlyTheClocksOfTheLeadersOwnTermCount() throws {
    let (harness, leases) = try harness()
    #expect(leases.renew(1, term: 4) == nil)
    harness.store.inbox.send(.role(.init(role: .follower, leader: 9, term: 3)))
    harness.settle()
    #expect([2, 3].allSatisfy { leases.renew(1, term: $0) == nil })
    harness.becomeLeader(term: 4)
    #expect(leases.renew(1, term: 4) == 5)
  }

  /// The next leader would count from the checkpoint.
  @Test func aCheckpointHasToBeTakenBackFirst() throws {
    let (harness, leases) = try harness(ttl: 1000)
    harness.now += 300 * Self.second
    harness.halfASecond()
    #expect(leases.renew(1, term: 2) == nil)
    #expect(harness.applyProposals() == 1)
    #expect(leases.renew(1, term: 2) == nil)
    #expect(try renewAtStore(harness) == nil)
    harness.applyProposals()
    #expect(leases.renew(1, term: 2) == 1000)
  }

  @Test func aLeaseThatIsGrantedBehindLongEntriesHasItsWholeTime() throws {
    let (harness, leases) = try harness()
    let grant = Etcdserverpb_LeaseGrantRequest.with { ($0.id, $0.ttl) = (2, 5) }
    let last = InternalRequestEnvelope.wrap(
      .leaseGrant, payload: try grant.serializedBytes(), requestID: harness.nextID())
    harness.apply(together: Array(repeating: [], count: 20) + [last])
    harness.settle(whileEachLookAtTheClockTakes: Self.second / 2)
    #expect(leases.renew(2, term: 2) == 5)
  }

  @Test func rightsMustCoverAllKeysAlsoAfterARestart() throws {
    var ann = UserRecord(name: "ann")
    ann.roles = ["b"]
    let role = Authpb_Role.with {
      $0.name = .init("b".utf8)
      $0.keyPermission = [
        .with { ($0.permType, $0.key, $0.rangeEnd) = (.write, .init("b".utf8), .init("c".utf8)) }
      ]
    }
    let auth = AuthState(isEnabled: true, revision: 5, users: [ann], roles: [role])
    func isAllowed(_ harness: StoreHarness, lease: LeaseID = 1) -> Bool {
      harness.store.leases.allows(AuthCaller(username: "ann", revision: 5), .write, to: lease, auth)
    }
    for foreign in ["a", "c"] {
      let (harness, _) = try harness()
      #expect(isAllowed(harness) && !isAllowed(harness, lease: 2))
      for (key, isStillAllowed) in [("b1", true), ("b", true), (foreign, false), ("b2", false)] {
        try harness.put(key, lease: 1)
        harness.halfASecond()
        #expect(isAllowed(harness) == isStillAllowed, "\(key)")
        #expect(isAllowed(try StoreHarness(after: harness)) == isStillAllowed, "\(key)")
      }
    }
  }
}
