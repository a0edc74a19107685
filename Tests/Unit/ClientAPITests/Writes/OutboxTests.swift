import ApusBase
import ApusHTTP
import ApusScheduling
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

/// A put is written as its key and its value, such as `a1`.
@Suite struct OutboxTests {
  private let server: TestServer

  init() throws { server = try TestServer() }

  @discardableResult
  private func put(_ text: String, connection: UInt64 = 0, fields: [HTTPField] = []) throws -> (
    client: TestClient, rpc: ServerCall
  ) {
    let call = server.open(.put, fields: fields)
    (call.rpc.userData as? Call)?.connectionNumber = connection
    let request = Etcdserverpb_PutRequest.with {
      ($0.key, $0.value) = (Data(text.utf8.prefix(1)), Data(text.utf8))
    }
    try server.send(request, to: call.rpc)
    return call
  }

  private func sent() throws -> [String] {
    try server.takeProposals().map { _, envelope, data in
      guard envelope.kind == .put else { return "other" }
      let request = try Etcdserverpb_PutRequest(serializedBytes: Bytes(data[envelope.payload]))
      return String(decoding: request.value, as: UTF8.self)
    }
  }

  /// The put waits for a leader before it reaches its service.
  private func holdUp(_ text: String) throws {
    server.receive(.softState(.init(role: .follower, leader: 0, term: 3)))
    try put(text, fields: [HTTPField("hasleader", "true")])
  }

  private func elect() { server.receive(.softState(.init(role: .follower, leader: 2, term: 3))) }

  @Test func aWriteThatIsCancelledInTheSameIterationIsNotSent() throws {
    server.cancel(try put("a1").rpc)
    try put("a2")
    #expect(try sent() == ["a2"])
    #expect(server.openRequests == 1)
  }

  @Test func writesThatWaitBehindEachOtherShareAReadIndexRound() throws {
    server.member.storeStatus.alarms = [AlarmSet.Alarm(member: 1, kind: .nospace)]
    let clients = try (1...5).map { try put("a\($0)").client }
    var rounds = 0
    for _ in clients {
      server.wait(.milliseconds(10))
      for id in server.takeReadIndexes() {
        rounds += 1
        server.confirm(id)
      }
      for each in server.takeReads() {
        server.receive(.replies([StoreReply(id: each.read.id, outcome: .message([]))]))
      }
    }
    #expect(try sent().isEmpty)
    #expect(rounds == 1 && clients.allSatisfy { $0.error == EtcdError.noSpace.message })
  }

  @Test func returnedWritesGoFirstAndInTheirOrder() throws {
    for text in ["a1", "a2"] { try put(text) }
    let ids = try server.takeProposals().map(\.id)
    server.receive(.proposalsReturned([ids[1]]))
    try put("a3")
    #expect(try sent().isEmpty)
    server.receive(.proposalsReturned([ids[0]]))
    server.receive(.proposalsResumed(id: 0))
    #expect(try sent() == ["a1", "a2", "a3"])
  }

  @Test func onlyAWriteThatItsConnectionHasOvertakenOnItsKeyFails() throws {
    let overtaken = try put("a1").client
    try put("b1")
    try put("a2", connection: 2)
    try put("a3")
    let ids = try server.takeProposals().map(\.id)
    server.receive(.proposalsReturned(Array(ids[..<3])))
    try server.answer(ids[3], Etcdserverpb_PutResponse())
    server.receive(.proposalsResumed(id: 0))
    #expect(try sent() == ["b1", "a2"])
    #expect(overtaken.status?.code == .unavailable)
  }

  @Test func writesThatFindNoLeaderTimeOut() throws {
    let client = try put("a1").client
    server.receive(.proposalsReturned(try server.takeProposals().map(\.id)))
    server.wait(.seconds(7))
    #expect(client.status?.code == .unavailable)
    server.receive(.proposalsResumed(id: 0))
    #expect(try sent().isEmpty)
  }

  @Test func aWriteThatIsHeldUpDelaysOnlyItsKeyOnItsConnection() throws {
    try holdUp("a1")
    let cancelled = try put("a2").rpc
    try put("a3")
    server.cancel(cancelled)
    try put("b1")
    try put("a4", connection: 2)
    #expect(try sent() == ["b1", "a4"])
    elect()
    try put("a5")
    #expect(try sent() == ["a1", "a3", "a5"])
    server.wait(.seconds(7))
    #expect(server.pipeline.member.settings.memory.queued.used == 0)
  }

  @Test func aDeletionOfARangeKeepsItsPlace() throws {
    try holdUp("b1")
    let deletion = Etcdserverpb_DeleteRangeRequest.with {
      ($0.key, $0.rangeEnd) = (Data("a".utf8), Data("z".utf8))
    }
    try server.call(.deleteRange, deletion)
    try put("c1")
    #expect(try sent().isEmpty)
    elect()
    #expect(try sent() == ["b1", "other", "c1"])
  }

  @Test func anUnlockDoesNotPassAQueuedPut() throws {
    let narrow = try TestServer { $0.writeWindowBytes = 1 }
    for _ in 0..<2 { try narrow.call(.put, Etcdserverpb_PutRequest.with { $0.key = Data([1]) }) }
    try narrow.call(.unlock, V3lockpb_UnlockRequest.with { $0.key = Data([1]) })
    for kind in [InternalRequestEnvelope.Kind.put, .put, .txn] {
      let proposals = try narrow.takeProposals()
      try #require(proposals.map(\.envelope.kind) == [kind])
      try narrow.answer(proposals[0].id, Etcdserverpb_PutResponse())
    }
  }
}
