import ApusBase
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct JSONGatewayTests {
  @Test func putIsTheSameCallAsOverGRPC() throws {
    let server = try TestServer()
    let browser = server.request("POST", "/v3/kv/put", body: #"{"key":"YQ==","value":"Yg=="}"#)
    let proposal = try #require(try server.takeProposals().first)
    let request = try Etcdserverpb_PutRequest(
      serializedBytes: Bytes(proposal.data[proposal.envelope.payload]))
    #expect(request.key == Data("a".utf8))
    #expect(request.value == Data("b".utf8))
    try server.answer(proposal.id, Etcdserverpb_PutResponse.with { $0.header.revision = 8 })
    #expect(browser.status == 200)
    #expect(browser.text == #"{"header":{"revision":"8"}}"#)
  }

  @Test func errorsAreObjects() throws {
    let browser = try TestServer().request("POST", "/v3/kv/put", body: "{}")
    #expect(browser.status == 400)
    #expect(browser.text.contains("etcdserver: key is not provided"))
  }

  @Test func watchIsAStreamOfResults() throws {
    let server = try TestServer()
    let browser = server.request(
      "POST", "/v3/watch", body: #"{"create_request":{"key":"YQ=="}}"#)
    let stream = try #require(server.takeWatchStream())
    let created = WatchDelivery(stream: stream, outputs: [.created(watchID: 0, revision: 1)])
    server.receive(.watch([created]))
    #expect(browser.text.hasPrefix(#"{"result":{"header":{"#))
    #expect(browser.text.hasSuffix(#""revision":"1"},"created":true}}"# + "\n"))
    #expect(!browser.hasEnded)
  }
}
