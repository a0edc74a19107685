import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

/// Keepalives at a follower of member 2.
@Suite final class ForwardedRenewalsTests {
  private let server: TestServer
  private var postsTaken = 0

  init() throws {
    server = try TestServer()
    server.follow(2)
  }

  /// Renews the leases on one new stream.
  private func renew(_ leases: some Sequence<LeaseID>) throws -> TestClient {
    let (client, rpc) = server.open(.leaseKeepAlive)
    for lease in leases {
      try server.send(Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = lease }, to: rpc)
    }
    return client
  }

  private func takePosts() -> [TestMember.Post] {
    server.services.flushPipeline()
    defer { postsTaken = server.member.posts.count }
    return Array(server.member.posts[postsTaken...])
  }

  private func answer(_ post: TestMember.Post, _ status: Int?, _ body: Bytes = []) {
    server.receive(.peerResponse(id: post.id, status: status, body: body))
  }

  private func ttls(_ client: TestClient) throws -> [Int64] {
    try client.messages.map { try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: $0).ttl }
  }

  /// Plays a leader that gives each lease its ID as TTL, until nothing more is asked.
  /// - Returns: the number of round trips.
  private func serveAll(takesBatches: Bool) throws -> Int {
    var roundTrips = 0
    while case let posts = takePosts(), !posts.isEmpty {
      roundTrips += 1
      for post in posts {
        if post.path == LeaseForwarding.batchPath {
          answer(post, takesBatches ? 200 : 404, post.body)
        } else {
          let lease = try Etcdserverpb_LeaseKeepAliveRequest(serializedBytes: post.body).id
          let response = Etcdserverpb_LeaseKeepAliveResponse.with { $0.ttl = lease }
          answer(post, 200, try response.serializedBytes())
        }
      }
    }
    return roundTrips
  }

  @Test(arguments: [1, 100], [(true, 4), (false, 14)])
  func thousandsOfLeasesTakeFewRoundTrips(streams: Int64, leader: (Bool, roundTrips: Int)) throws {
    let each = 20_000 / streams
    let clients = try (0..<streams).map { _ in try renew(1...each) }
    #expect(try serveAll(takesBatches: leader.0) <= leader.roundTrips)
    for client in clients { #expect(try ttls(client) == Array(1...each)) }
    #expect(server.services.lease.renewalBudget.renewals == 0)
  }

  @Test func anUndecidedLeaseIsAskedForSingly() throws {
    let (slow, other) = (try renew([4, 5]), try renew([6]))
    let batch = try #require(takePosts().first)
    #expect(LeaseForwarding.decodeBatch(batch.body) == [4, 5, 6])
    answer(batch, 200, LeaseForwarding.encodeBatch([LeaseForwarding.undecided, 7, 0]))
    #expect(slow.messages.isEmpty)
    #expect(try ttls(other) == [0])
    let single = try #require(takePosts().first)
    #expect(single.path == "/leases")
    answer(single, 404)
    #expect(try ttls(slow) == [0, 7])
    #expect(slow.status == nil)
  }

  @Test func aBatchAnswerOfAnotherLengthIsRefused() throws {
    let client = try renew([4, 5])
    answer(try #require(takePosts().first), 200, LeaseForwarding.encodeBatch([7]))
    #expect(client.error == EtcdError.unreadableAnswer.message)
  }

  @Test(arguments: [true, false]) func keepAlivesGoToTheNextLeaderAtOnce(oldOneHangs: Bool) throws {
    let client = try renew([4])
    let first = try #require(takePosts().first)
    if !oldOneHangs { answer(first, nil) }
    #expect(takePosts().isEmpty)
    server.follow(3)
    #expect(takePosts().map(\.member) == [3])
    server.wait(.seconds(8))
    #expect(client.error == "etcdserver: request timed out, possibly due to connection lost")
  }

  @Test func theNextLeaderIsOfferedBatchesAgain() throws {
    _ = try renew([4])
    #expect(try serveAll(takesBatches: false) == 2)
    _ = try renew([4])
    #expect(takePosts().map(\.path) == ["/leases"])
    server.follow(3)
    #expect(takePosts().map(\.path) == ["/leases/batch"])
  }

  @Test func aFollowerRefusesABatch() throws {
    server.receive(.renewals(request: 8, [4]))
    guard case .failure(.notPrimaryLessor) = server.member.peerAnswers.first?.outcome else {
      Issue.record("\(server.member.peerAnswers)")
      return
    }
  }

  @Test func aLeaderAnswersABatchWithoutTheLeaseThatAwaitsRevocation() throws {
    let leader = try TestServer()
    leader.confirmLeadership()
    leader.receive(.renewals(request: 8, [4, 5]))
    let reads = leader.takeReads()
    try #require(reads.count == 2)
    try leader.answer(reads[1].read.id, Etcdserverpb_LeaseKeepAliveResponse.with { $0.ttl = 9 })
    #expect(leader.member.peerAnswers.isEmpty)
    leader.wait(.milliseconds(500))
    try leader.answer(reads[0].read.id, Etcdserverpb_LeaseKeepAliveResponse.with { $0.ttl = 9 })
    let answers = leader.member.peerAnswers.map { answer -> [Int64]? in
      guard case .message(let body) = answer.outcome else { return nil }
      return LeaseForwarding.decodeBatch(body)
    }
    #expect(answers == [[LeaseForwarding.undecided, 9]])
  }
}
