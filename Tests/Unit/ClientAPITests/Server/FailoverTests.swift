import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import RaftActor

@Suite struct FailoverTests {
  private let put = Etcdserverpb_PutRequest.with { $0.key = Data([1]) }

  @Test func onlyLostWritesWhoseClientsWaitAreProposedAgain() throws {
    let server = try TestServer()
    try server.call(.put, put)
    let cancelled = try server.call(.put, put).rpc
    try server.call(.put, put, timeout: .seconds(1))
    let first = try server.takeProposals()
    try #require(first.count == 3)
    server.cancel(cancelled)
    server.member.now = server.member.now + .seconds(1)
    server.receive(.proposalsReturned(first.map(\.id)))
    server.receive(.proposalsResumed(id: 0))
    #expect(try server.takeProposals().map(\.data) == [first[0].data])
    #expect(server.openRequests == 1)
  }

  @Test(arguments: [9, 10]) func aCallThatRequiresALeaderWaitsForAShortElection(ticks: Int) throws {
    let server = try TestServer()
    server.receive(.softState(.init(role: .follower, leader: 0, term: 3)))
    let client = try server.call(.put, put, fields: [HTTPField("hasleader", "true")]).client
    for _ in 0..<ticks { server.receive(.tick) }
    #expect(try server.takeProposals().isEmpty)
    server.receive(.softState(.init(role: .follower, leader: 2, term: 3)))
    #expect(client.error == (ticks == 10 ? "etcdserver: no leader" : nil))
    #expect(try server.takeProposals().count == (ticks == 10 ? 0 : 1))
  }

  @Test(arguments: [29, 30], [APIMethod.watch, .leaseKeepAlive, .observe])
  func aNewStreamWaitsForALeaderAsLongAsAnOpenOne(ticks: Int, method: APIMethod) throws {
    let server = try TestServer()
    server.receive(.softState(.init(role: .follower, leader: 0, term: 3)))
    let empty = Etcdserverpb_WatchRequest()
    let client = try server.call(method, empty, fields: [HTTPField("hasleader", "true")]).client
    for _ in 0..<ticks { server.receive(.tick) }
    #expect(client.messages.isEmpty)
    server.receive(.softState(.init(role: .follower, leader: 2, term: 3)))
    #expect(client.error == (ticks == 30 ? "etcdserver: no leader" : nil))
  }

  @Test(arguments: [APIMethod.observe, .snapshot])
  func aShutdownEndsTheLongerWaitOfAStream(method: APIMethod) throws {
    let server = try TestServer()
    server.receive(.softState(.init(role: .follower, leader: 0, term: 3)))
    let empty = Etcdserverpb_SnapshotRequest()
    let client = try server.call(method, empty, fields: [HTTPField("hasleader", "true")]).client
    server.receive(.shutdown)
    for _ in 0..<10 { server.receive(.tick) }
    #expect(client.error == "etcdserver: no leader")
  }
}
