import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct ElectionServiceTests {
  private let server: TestServer

  init() throws { server = try TestServer() }

  @Test func errorsHaveEtcdsWordsAndNoCode() throws {
    let client = try server.call(.proclaim, V3electionpb_ProclaimRequest()).client
    #expect(client.error == "\"leader\" field must be provided")
    #expect(client.status?.code == .unknown)
  }

  private func observe(_ fields: [HTTPField] = []) throws -> TestClient {
    let request = V3electionpb_LeaderRequest.with { $0.name = Data("e".utf8) }
    let client = try server.call(.observe, request, fields: fields).client
    for id in server.takeReadIndexes() { server.confirm(id) }
    let read = try #require(server.takeReads().first).read
    try server.answer(
      read.id, Etcdserverpb_TxnResponse.oldest(("e/1", 3), value: "a", mod: 4, at: 5))
    return client
  }

  @Test func observersAreToldWhoLeads() throws {
    let client = try observe()
    let message = try #require(client.messages.first)
    #expect(try V3electionpb_LeaderResponse(serializedBytes: message).kv.value == Data("a".utf8))
    #expect(client.status == nil)
  }

  /// Observers that asked for a leader of the cluster end without one, the others go on.
  @Test func observersMayNeedALeaderOfTheCluster() throws {
    let careful = try observe([HTTPField("hasleader", "true")])
    let patient = try observe()
    server.follow(0)
    for _ in 0..<30 { server.receive(.tick) }
    #expect(careful.error == "etcdserver: no leader")
    #expect(patient.status == nil)
  }

  @Test func shutdownEndsObservers() throws {
    let client = try observe()
    server.receive(.shutdown)
    #expect(client.error == "etcdserver: server stopped")
    #expect(server.openRequests == 0)
  }
}
