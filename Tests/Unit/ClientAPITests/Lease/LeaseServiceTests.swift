import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct LeaseServiceTests {
  private func keepAlive(_ lease: Int64) -> Etcdserverpb_LeaseKeepAliveRequest {
    .with { $0.id = lease }
  }

  private func renewed(_ client: TestClient) throws -> [Etcdserverpb_LeaseKeepAliveResponse] {
    try client.messages.map { try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: $0) }
  }

  /// The member follows member 2, which has leases.
  private func follower() throws -> TestServer {
    let server = try TestServer()
    server.receive(.softState(RaftCore.SoftState(role: .follower, leader: 2, term: 3)))
    return server
  }

  @Test func grantGetsAnID() throws {
    let server = try TestServer()
    try server.call(.leaseGrant, Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 5 })
    let proposal = try #require(try server.takeProposals().first)
    let request = try Etcdserverpb_LeaseGrantRequest(
      serializedBytes: Bytes(proposal.data[proposal.envelope.payload]))
    #expect(request.id > 0)
    #expect(request.ttl == 5)
  }

  @Test func keepAlivesRunTogetherAndAreAnsweredInOrder() throws {
    let server = try TestServer()
    server.confirmLeadership()
    let (client, rpc) = try server.call(.leaseKeepAlive, keepAlive(4))
    try server.send(keepAlive(5), to: rpc)
    let reads = server.takeReads()
    // Everything that is committed: the lease may have been granted by another member.
    #expect(reads.map(\.atLeast) == [10, 10])
    for (read, _) in reads.reversed() {
      #expect(client.messages.isEmpty)
      try server.answer(read.id, Etcdserverpb_LeaseKeepAliveResponse.with { $0.ttl = 9 })
    }
    #expect(try renewed(client).map(\.id) == [4, 5])
    #expect(try renewed(client).map(\.ttl) == [9, 9])
    server.services.clientFinished(rpc)
    #expect(client.status?.isOK == true)
  }

  @Test func leaderThatStoodStillProvesItselfFirst() throws {
    let server = try TestServer()
    server.confirmLeadership()
    server.member.now = server.member.now + .seconds(1)
    try server.call(.leaseKeepAlive, keepAlive(4))
    #expect(server.takeReadIndexes().count == 1)
  }

  /// Its predecessor may have granted leases that this one has, but does not know to be committed.
  @Test func newLeaderWaitsForAnEntryOfItsTerm() throws {
    let server = try TestServer()
    server.confirmLeadership()
    server.member.raftStatus.term = 3
    try server.call(.leaseKeepAlive, keepAlive(4))
    #expect(server.takeReadIndexes().count == 1)
    let other = try TestServer()
    other.confirmLeadership()
    other.member.raftStatus.term = 3
    try other.call(.leaseTimeToLive, Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = 4 })
    #expect(other.takeReadIndexes().count == 1)
    other.member.storeStatus.appliedTerm = 3
    try other.call(.leaseTimeToLive, Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = 4 })
    #expect(other.takeReadIndexes().isEmpty)
  }

  @Test func timeToLiveOfAnUnknownLeaseIsNegative() throws {
    let server = try follower()
    let request = Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = 4 }
    let client = try server.call(.leaseTimeToLive, request).client
    let post = try #require(server.member.posts.first)
    #expect(post.path == "/leases/internal")
    server.receive(.peerResponse(id: post.id, status: 404, body: []))
    let response = try Etcdserverpb_LeaseTimeToLiveResponse(
      serializedBytes: try #require(client.messages.first))
    #expect(response.id == 4)
    #expect(response.ttl == -1)
    #expect(response.header.revision == 7)
  }

  @Test func withoutALeaderNothingIsKnownOfLeases() throws {
    let server = try TestServer()
    server.receive(.softState(RaftCore.SoftState(role: .follower, leader: 0, term: 3)))
    let request = Etcdserverpb_LeaseTimeToLiveRequest.with { $0.id = 4 }
    let client = try server.call(.leaseTimeToLive, request).client
    server.wait(.milliseconds(6900))
    #expect(client.status == nil)
    server.wait(.milliseconds(100))
    #expect(client.error == "etcdserver: no leader")
  }

  @Test func aLookupAtAHungLeaderIsRepeatedAtTheNext() throws {
    let server = try follower()
    let client = try server.call(.leaseTimeToLive, Etcdserverpb_LeaseTimeToLiveRequest()).client
    server.receive(.softState(RaftCore.SoftState(role: .follower, leader: 3, term: 4)))
    try #require(server.member.posts.map(\.member) == [2, 3])
    server.receive(.peerResponse(id: server.member.posts[1].id, status: 404, body: []))
    #expect(client.status?.isOK == true)
  }

  /// The response may have been delayed while another leader was elected.
  @Test func aConfirmationCountsFromItsRequest() throws {
    let server = try TestServer()
    server.member.storeStatus.leaseCount = 1
    server.receive(.tick)
    let round = try #require(server.takeReadIndexes().first)
    server.member.now = server.member.now + .milliseconds(900)
    server.confirm(round)
    #expect(server.pipeline.leaseReads.leaseFreshness == .leases)
    server.member.now = server.member.now + .milliseconds(100)
    #expect(server.pipeline.leaseReads.leaseFreshness == .linearizable)
  }
}
