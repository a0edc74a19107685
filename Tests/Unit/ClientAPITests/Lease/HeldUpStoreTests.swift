import ApusBase
import ApusHTTP
import ApusObservability
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

/// Renewals at a member whose store does not answer. It knows lease 4, of 9 seconds, with one key.
@Suite struct HeldUpStoreTests {
  private func server(_ change: (inout ServerSettings) -> Void = { _ in }) throws -> TestServer {
    let server = try TestServer(change)
    var lessor = Lessor(ttlMin: 1, retryPeriod: .seconds(7))
    lessor.promote(now: server.member.now, extend: .zero)
    _ = try lessor.grant(4, ttl: 9, now: server.member.now)
    try lessor.attach([1], to: 4)
    server.member.leases.replaceAll(from: lessor, term: 2)
    server.member.raftStatus.commit = 11
    server.confirmLeadership()
    return server
  }

  private func request(_ lease: LeaseID) -> Etcdserverpb_LeaseKeepAliveRequest {
    .with { $0.id = lease }
  }

  private func times(_ client: TestClient) throws -> [Int64] {
    try client.messages.map { try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: $0).ttl }
  }

  @Test func oneWaitsForAWholeTickAndNoOtherUntilTheStoreHasCaughtUp() throws {
    let server = try server()
    let (client, rpc) = try server.call(.leaseKeepAlive, request(4))
    let late = try #require(server.takeReads().first)
    server.receive(.tick)
    #expect(client.messages.isEmpty)
    server.receive(.tick)
    for _ in 1..<900 { try server.send(request(4), to: rpc) }
    let reads = server.takeReads()
    #expect(try times(client) == Array(repeating: 9, count: 900))
    // The store counts the first.
    #expect(server.pipeline.member.metrics.lease.renewed.value == 899)
    try #require(reads.map(\.atLeast) == [11])
    for id in [late.read.id, reads[0].read.id] {
      try server.answer(id, Etcdserverpb_LeaseKeepAliveResponse.with { $0.ttl = 9 })
    }
    try server.send(request(4), to: rpc)
    #expect(server.takeReads().count == 1)
    #expect(client.messages.count == 900)
  }

  @Test(arguments: [(10, true, 1), (11, true, 3), (11, false, 1)])
  func thoseBehindASlowOneDoNotWait(milliseconds: Int, gate: Bool, answered: Int) throws {
    let server = try server { $0.renewsWithoutStore = gate }
    let (client, rpc) = try server.call(.leaseKeepAlive, request(4))
    let first = try #require(server.takeReads().first)
    server.member.now = server.member.now + .milliseconds(milliseconds)
    try server.answer(first.read.id, Etcdserverpb_LeaseKeepAliveResponse.with { $0.ttl = 9 })
    for _ in 0..<2 { try server.send(request(4), to: rpc) }
    server.services.flushPipeline()
    #expect(client.messages.count == answered)
  }

  @Test func onlyAStoreThatHasAppliedEverythingIsBypassedAtOnce() throws {
    let server = try server()
    server.member.raftStatus.commit = 10
    let (client, rpc) = try server.call(.leaseKeepAlive, request(4))
    #expect(try times(client) == [9] && server.takeReads().isEmpty)
    // This entry may revoke the lease.
    server.member.raftStatus.commit = 11
    try server.send(request(4), to: rpc)
    #expect(client.messages.count == 1 && server.takeReads().map(\.atLeast) == [11])
  }

  @Test func noRenewalOvertakesAnotherOfItsStream() throws {
    let server = try server()
    server.member.raftStatus.commit = 10
    let (client, rpc) = try server.call(.leaseKeepAlive, request(5))
    try server.send(request(4), to: rpc)
    #expect(client.messages.isEmpty)
  }

  @Test func aCurrentStoreDoesNotReplaceRightsOrLeadership() throws {
    let server = try server()
    server.member.raftStatus.commit = 10
    server.enableAuth()
    server.pipeline.member.refreshStatus()
    func renew(as name: AuthName) -> Int64? {
      server.pipeline.leaseReads.renewAtOnce(4, caller: AuthCaller(name: name, revision: 5))
    }
    #expect(renew(as: "root") == 9 && renew(as: "ann") == nil)
    server.wait(.seconds(1))
    #expect(renew(as: "root") == nil)
  }

  @Test func anUnknownLeaseWaitsForItsGrant() throws {
    let server = try server()
    let known = try server.call(.leaseKeepAlive, request(4)).client
    server.wait(.zero)
    _ = server.takeReads()
    let unknown = try server.call(.leaseKeepAlive, request(5)).client
    let read = try #require(server.takeReads().first)
    server.wait(.zero)
    #expect((known.messages.count, unknown.messages.count) == (1, 0))
    try server.answer(read.read.id, Etcdserverpb_LeaseKeepAliveResponse.with { $0.ttl = 7 })
    #expect(try times(unknown) == [7])
  }

  @Test func withoutTheGateAllWait() throws {
    let server = try server { $0.renewsWithoutStore = false }
    let client = try server.call(.leaseKeepAlive, request(4)).client
    server.wait(.zero)
    #expect(client.messages.isEmpty)
  }

  @Test func aLeaderThatStoodStillProvesItselfFirst() throws {
    let server = try server()
    server.wait(.seconds(1))
    let client = try server.call(.leaseKeepAlive, request(4)).client
    let round = try #require(server.takeReadIndexes().first)
    server.wait(.zero)
    #expect(client.messages.isEmpty)
    server.confirm(round)
    server.receive(.tick)
    #expect(try times(client) == [9])
  }

  @Test func aMemberThatLeadsNoLongerRenewsNothing() throws {
    let server = try server()
    let client = try server.call(.leaseKeepAlive, request(4)).client
    server.member.raftStatus.role = .follower
    server.wait(.zero)
    #expect(client.messages.isEmpty)
  }

  @Test(arguments: [StoreRead.Kind.leaseKeepAlive(4), .leaseAccess(4, .write)])
  func onlyWhoHasTheRightsIsAnswered(kind: StoreRead.Kind) throws {
    let server = try server()
    server.enableAuth()
    var answered: [AuthName] = []
    for name in ["ann", "root"] as [AuthName] {
      server.pipeline.leaseReads.askForRenewal(
        kind, .leases, caller: AuthCaller(name: name, revision: 5)
      ) { _ in
        answered.append(name)
      }
    }
    server.wait(.zero)
    #expect(answered == ["root"])
  }
}
