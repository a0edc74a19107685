import ApusHTTP
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf
import Synchronization
import Testing

private func bytes(_ message: some Message) -> [UInt8] { (try? message.serializedBytes()) ?? [] }

/// What a server was asked, decoded.
private func asked<Request: Message & Sendable>(
  _ type: Request.Type, answer: [UInt8] = [],
  _ body: (EtcdClient) async throws(EtcdClientError) -> Void
) async throws -> Request {
  let request = Mutex<Request?>(nil)
  let server = try FakeServer { _, call, message in
    request.withLock { $0 = try? Request(serializedBytes: message) }
    call.reply(message: answer)
  }
  defer { server.stop() }
  try await body(try EtcdClient(endpoints: [server.endpoint]))
  return try #require(request.withLock { $0 })
}

@Suite(AfterBusyTests()) struct KeyTests {
  @Test(arguments: [
    (EtcdClient.Keys.key("a"), "a", "", "a"),
    (.prefix("a/"), "a/", "a0", "a/*"),
    (.prefix(""), "\0", "\0", "all keys"),
    (.prefix([0x61, 0xff] as [UInt8]), "a\u{fffd}", "b", "a\u{fffd}*"),
    (.range("a"..<"k"), "a", "k", "a..<k"),
    (.from("k"), "k", "\0", "k..."),
    (.from(""), "\0", "\0", "all keys"),
  ])
  func keysAsRequestsHaveThem(
    _ keys: EtcdClient.Keys, _ first: String, _ end: String, _ description: String
  ) async throws {
    let request = try await asked(Etcdserverpb_DeleteRangeRequest.self) {
      client throws(EtcdClientError) in try await client.delete(keys)
    }
    #expect(String(decoding: request.key, as: UTF8.self) == first)
    #expect(String(decoding: request.rangeEnd, as: UTF8.self) == end)
    #expect(keys.description == description)
  }

  @Test func allKindsOfBytesAreTaken() async throws {
    let name = "key"
    #expect(EtcdClient.Bytes("key") == "key" && name.etcdBytes == "\(name)")
    #expect(name.dropFirst().etcdBytes == "ey")
    #expect(([107, 101, 121] as [UInt8]).etcdBytes == "key" && Data("key".utf8).etcdBytes == "key")
    #expect(
      ["b", "ab", "a", ""].map { (text: String) in text.etcdBytes }.sorted() == [
        "", "a", "ab", "b",
      ])
  }

  @Test func optionsOfARead() async throws {
    let request = try await asked(Etcdserverpb_RangeRequest.self) {
      client throws(EtcdClientError) in
      _ = try await client.get(
        .all, limit: 3, order: .descending(.modRevision), at: 7, includesValues: false,
        consistency: .serializable)
    }
    #expect(request.limit == 3 && request.revision == 7 && request.keysOnly)
    #expect(request.sortOrder == .descend && request.sortTarget == .mod && request.serializable)
    let plain = try await asked(Etcdserverpb_RangeRequest.self) { client throws(EtcdClientError) in
      _ = try await client.get(.all)
    }
    #expect(plain.sortOrder == .none && !plain.serializable && plain.limit == 0)
  }

  @Test func answersOfARead() async throws {
    var response = Etcdserverpb_RangeResponse()
    response.header.revision = 9
    response.count = 5
    for number in 1...2 {
      var entry = Mvccpb_KeyValue()
      entry.key = Data("k\(number)".utf8)
      entry.value = Data("v\(number)".utf8)
      entry.modRevision = Int64(number)
      entry.lease = Int64(number - 1)
      response.kvs.append(entry)
    }
    let answer = bytes(response)
    _ = try await asked(Etcdserverpb_RangeRequest.self, answer: answer) {
      client throws(EtcdClientError) in
      let entries = try await client.get(.all)
      #expect(entries.map(\.value.string) == ["v1", "v2"])
      #expect(entries.revision == 9 && entries.total == 5)
      #expect(entries[0].lease == nil && entries[1].lease == EtcdClient.Lease(id: 1))
    }
  }

  @Test func aTransactionAsItIsSent() async throws {
    var response = Etcdserverpb_TxnResponse()
    response.succeeded = true
    response.responses = [Etcdserverpb_ResponseOp(), Etcdserverpb_ResponseOp()]
    response.responses[0].responsePut = Etcdserverpb_PutResponse()
    response.responses[1].responseRange.kvs = [Mvccpb_KeyValue.with { $0.value = Data([65]) }]
    let answer = bytes(response)
    let request = try await asked(Etcdserverpb_TxnRequest.self, answer: answer) {
      client throws(EtcdClientError) in
      let result = try await client.commit(
        .if(.exists("a"), .isMissing("b"), .value(of: "c", .notEqual, "x"))
          .then(.put("a", "1", lease: EtcdClient.Lease(id: 4)), .get(.prefix("p")))
          .else(.delete("a"), .commit(.then(.get("z")))))
      #expect(result.succeeded && result.responses.count == 2)
      #expect(result.entries.map(\.value) == ["A"])
    }
    #expect(request.compare.map(\.target) == [.create, .create, .value])
    #expect(request.compare.map(\.result) == [.greater, .equal, .notEqual])
    #expect(request.compare[2].value == Data("x".utf8))
    #expect(request.success[0].requestPut.lease == 4)
    #expect(request.success[1].requestRange.rangeEnd == Data("q".utf8))
    #expect(request.failure[0].requestDeleteRange.key == Data("a".utf8))
    #expect(request.failure[1].requestTxn.success[0].requestRange.key == Data("z".utf8))
  }

  @Test func aDerivedClientHasItsOwnTimeLimitAndTheSameConnections() async throws {
    let server = try FakeServer { _, call, message in
      let request = try? Etcdserverpb_RangeRequest(serializedBytes: message)
      if request?.key == Data("a".utf8) { call.reply(message: []) }
    }
    defer { server.stop() }
    let hurried = try EtcdClient(endpoints: [server.endpoint]).with(timeout: .seconds(1))
    // The client that it was made of is gone, the connections are not.
    #expect(try await hurried.get("a") == nil)
    await #expect(throws: EtcdClientError.self) { try await hurried.get("b") }
    #expect(server.log.filter { $0 == "connect" }.count == 1)
  }

  @Test func badEndpointsAndCertificatesAreToldAtOnce() {
    #expect(throws: EtcdClientError.self) { try EtcdClient(endpoints: ["nowhere"]) }
    #expect(throws: EtcdClientError.self) { try EtcdClient(endpoints: [String]()) }
    var configuration = EtcdClient.Configuration()
    configuration.tls = .init(trustedRoots: "/nonexistent/ca.pem")
    let error = #expect(throws: EtcdClientError.self) {
      try EtcdClient(endpoints: ["https://127.0.0.1:1"], configuration: configuration)
    }
    #expect(error?.code == .invalidArgument && error?.message.contains("ca.pem") == true)
  }
}
