import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

/// Requests with tokens that this member has yet to hear of. The last entry applied here is the tenth.
@Suite struct UnknownTokensTests {
  private let server: TestServer

  init() throws {
    server = try TestServer()
    server.enableAuth()
  }

  private func put(_ token: String) throws -> TestClient {
    let request = Etcdserverpb_PutRequest.with { $0.key = Data("a".utf8) }
    return try server.call(.put, request, fields: [HTTPField("token", token)]).client
  }

  /// This member applies what the cluster has decided so far, with the entry of `token` if there is one.
  private func catchUp(upTo index: LogIndex, assigning token: String? = nil) {
    for id in server.takeReadIndexes() { server.confirm(id, at: index) }
    if let token {
      server.services.auth.tokens.apply(
        .assigned(letters: token, index: index, user: "root"), now: server.member.now)
    }
    server.member.storeStatus.applied = index
    for (read, atLeast) in server.takeReads() where atLeast == index {
      server.receive(.replies([StoreReply(id: read.id, outcome: .message([]))]))
    }
  }

  /// Members of etcd 3.4 count from the token's entry, later ones from the entry before.
  @Test(arguments: ["abc.11", "abc.10"])
  func aRequestWaitsForTheEntryOfItsToken(_ token: String) throws {
    let client = try put(token)
    #expect(client.status == nil)
    catchUp(upTo: 11, assigning: "abc")
    #expect(try server.takeProposals().map(\.envelope.kind) == [.put])
    #expect(client.status == nil)
  }

  @Test(arguments: ["abc.10", "abc.11", "abc.200000"])
  func aTokenThatTheClusterDoesNotKnowIsRefused(_ token: String) throws {
    let client = try put(token)
    #expect(client.status == nil)
    catchUp(upTo: 11)
    #expect(client.error == EtcdError.invalidAuthToken.message)
    #expect(server.takeReadIndexes().isEmpty)
  }

  @Test func tokensOfTheEntriesHereAreKnown() throws {
    #expect(try put("abc.9").error == EtcdError.invalidAuthToken.message)
    #expect(try put("abc").error == EtcdError.invalidAuthToken.message)
  }

  /// Users were switched on a moment ago, which the client knows from another member; or off.
  @Test(arguments: [true, false])
  func aTokenIsLookedAtWhereNobodyNeedsOneYet(isOn: Bool) throws {
    let auth = server.member.storeStatus.auth
    server.member.storeStatus.auth = AuthState()
    _ = try put("abc.10")
    if isOn { server.member.storeStatus.auth = auth }
    catchUp(upTo: 11, assigning: "abc")
    let proposals = try server.takeProposals()
    #expect(proposals.map(\.envelope.username) == [isOn ? Bytes("root".utf8) : []])
  }

  @Test func aMemberThatCannotCatchUpRefuses() throws {
    let client = try put("abc.11")
    #expect(server.takeReadIndexes().count == 1)
    server.wait(.seconds(7))
    #expect(client.error == EtcdError.invalidAuthToken.message)
  }

  /// What comes on a stream behind a request that waits is served after it, in order.
  @Test(arguments: [true, false])
  func aStreamKeepsItsOrder(isKnown: Bool) throws {
    let (_, rpc) = server.open(.watch, fields: [HTTPField("token", "abc.10")])
    for id in [1, 2] as [Int64] {
      let create = Etcdserverpb_WatchRequest.with {
        $0.createRequest = .with {
          $0.key = Data("a".utf8)
          $0.watchID = id
        }
      }
      try server.send(create, to: rpc)
    }
    var created: [Int64] = []
    var refused: [Int64] = []
    func look() {
      server.services.flushPipeline()
      for case .watch(let commands) in server.member.takeStoreInputs() {
        for case .create(_, let create, let right) in commands {
          if case .refused = right {
            refused.append(create.watchID)
          } else {
            created.append(create.watchID)
          }
        }
      }
    }
    catchUp(upTo: 11, assigning: isKnown ? "abc" : nil)
    look()
    #expect(created == (isKnown ? [1, 2] : []))
    #expect(refused == (isKnown ? [] : [1, 2]))
  }
}
