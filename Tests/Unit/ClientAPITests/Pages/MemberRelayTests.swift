import ApusBase
import ApusHTTP
import EtcdAPI
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct MemberRelayTests {
  private static let path = "/ui/members/2/v3/maintenance/"

  private func server() throws -> TestServer {
    let server = try TestServer()
    server.member.storeStatus.membership = Membership(
      members: [1, 2].map { MemberRecord(id: $0, peerURLs: ["http://a:\($0)"]) }, removed: [],
      versions: .init(clusterVersion: "3.7.0"))
    return server
  }

  private func ask(_ server: TestServer, _ path: String, _ body: String = "{}") -> TestBrowser {
    server.request("POST", path, headers: [UIPagesTests.json], body: body)
  }

  @Test func statusOfAnotherMemberComesByItsPeerPort() throws {
    let server = try server()
    let browser = ask(server, Self.path + "status")
    let post = try #require(server.member.posts.first)
    #expect(post.member == 2)
    #expect(post.path == "/members/v3/maintenance/status")
    let status: Bytes = try Etcdserverpb_StatusResponse.with { $0.version = "3.7.1" }
      .serializedBytes()
    server.receive(.peerResponse(id: post.id, status: 200, body: status))
    #expect(browser.text == #"{"version":"3.7.1"}"#)
  }

  @Test(arguments: [
    (400, "3 etcdserver: user name is empty", 400, "etcdserver: user name is empty"),
    (404, "404 page not found", 501, "does not accept relayed requests"),
    (nil, "", 503, "does not respond"),
  ])
  func errorsAreTold(from status: Int?, body: String, as told: Int, text: String) throws {
    let server = try server()
    let browser = ask(server, Self.path + "status")
    let post = try #require(server.member.posts.first)
    server.receive(.peerResponse(id: post.id, status: status, body: Bytes(body.utf8)))
    #expect(browser.status == told)
    #expect(browser.text.contains(text))
  }

  @Test(arguments: [
    "/ui/members/2/v3/kv/put", "/ui/members/3/v3/maintenance/status",
    "/ui/members/x/v3/maintenance/status", "/ui/members/2", "/ui/members/2/v3/maintenance/snapshot",
  ])
  func nothingElseGoesThrough(path: String) throws {
    let server = try server()
    #expect(ask(server, path).status == 404)
    #expect(server.member.posts.isEmpty)
  }

  @Test func metricsComeWithTheTime() throws {
    let server = try server()
    let own = ask(server, "/ui/members/1/metrics")
    server.finishWorkAside()
    #expect(own.text.hasPrefix("# ") && own.text.contains(" GMT\n"))
    #expect(own.text.contains("etcd_server_has_leader 1"))
    #expect(server.member.posts.isEmpty)

    let other = ask(server, "/ui/members/2/metrics")
    let post = try #require(server.member.posts.first)
    #expect(post.path == "/members/metrics" && RelayedCall.covers(post.path))
    server.receive(.peerResponse(id: post.id, status: 200, body: Bytes("# now\na 1\n".utf8)))
    #expect(other.text == "# now\na 1\n")

    server.receive(.relayed(call("/metrics")))
    server.finishWorkAside()
    guard case .message(let page)? = server.member.peerAnswers.first?.outcome else {
      return #expect(Bool(false), "it was not answered")
    }
    #expect(String(decoding: page, as: UTF8.self).contains("etcd_server_has_leader 1"))
  }

  @Test func memberThatIsAskedAnswers() throws {
    let server = try server()
    server.receive(.relayed(call("/v3/maintenance/status")))
    let answer = try #require(server.member.peerAnswers.first)
    #expect(answer.request == 5)
    guard case .message(let bytes) = answer.outcome else { return #expect(Bool(false)) }
    #expect(try Etcdserverpb_StatusResponse(serializedBytes: bytes).raftTerm == 2)
  }

  /// It checks the caller itself, as it would its own clients.
  @Test func memberThatIsAskedWantsToKnowWhoAsks() throws {
    let server = try server()
    server.enableAuth()
    for path in ["/v3/maintenance/status", "/v3/maintenance/defragment", "/v3/kv/put"] {
      server.receive(.relayed(call(path)))
    }
    #expect(server.member.peerAnswers.count == 3)
    for answer in server.member.peerAnswers {
      guard case .failure = answer.outcome else { return #expect(Bool(false), "it was served") }
    }
  }

  private func call(_ path: String) -> RelayedCall {
    RelayedCall(request: 5, path: path, authorization: nil, message: [])
  }
}
