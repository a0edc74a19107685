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

@Suite struct WatchServiceTests {
  private func create(_ key: String) -> Etcdserverpb_WatchRequest {
    .with { $0.createRequest.key = Data(key.utf8) }
  }

  /// What the store is told, in words.
  private func told(_ server: TestServer) -> [String] {
    server.pipeline.flush()
    return server.member.takeStoreInputs().flatMap { input in
      guard case .watch(let commands) = input else { return [] as [WatchCommand] }
      return commands
    }.map { command in
      switch command {
      case .open: "open"
      case .close: "close"
      case .create(_, let create, .client): "create \(String(decoding: create.key, as: UTF8.self))"
      case .create(_, _, .refused(let error)): "refused: \(error.message)"
      case .create(_, _, .member): "create for the member"
      case .cancel(_, let watch): "cancel \(watch)"
      case .progress: "progress"
      case .blocked: "blocked"
      case .yieldToPeer: "yield"
      case .ready: "ready"
      }
    }
  }

  private func messages(_ count: Int) -> FramedMessages {
    var messages = FramedMessages()
    for number in 0..<count { messages.append { $0.raw([UInt8(number)]) } }
    return messages
  }

  @Test func requestsOfAStreamReachTheStoreInOrder() throws {
    let server = try TestServer()
    let (_, rpc) = try server.call(.watch, create("a"))
    try server.send(Etcdserverpb_WatchRequest.with { $0.progressRequest = .init() }, to: rpc)
    try server.send(Etcdserverpb_WatchRequest.with { $0.cancelRequest.watchID = 3 }, to: rpc)
    #expect(told(server) == ["open", "create a", "progress", "cancel 3"])
    server.cancel(rpc)
    #expect(told(server) == ["close"])
  }

  @Test func watchersOfASlowClientWait() throws {
    let server = try TestServer()
    let (client, rpc) = try server.call(.watch, create("a"))
    let stream = try #require(server.takeWatchStream())
    server.receive(.watch([StreamDelivery(stream: stream, messages: messages(2), events: 2)]))
    #expect(client.messages == [[0], [1]])
    #expect(told(server).isEmpty)

    client.queuedBytes = Limits.watchQueueBytes + 1
    server.receive(.watch([StreamDelivery(stream: stream, messages: messages(1), events: 1)]))
    #expect(told(server) == ["blocked"])
    #expect(rpc.isPaused)

    client.queuedBytes = 0
    server.services.becameWritable(rpc)
    #expect(told(server) == ["ready"])
    #expect(!rpc.isPaused)
  }

  @Test func streamsThatNeedALeaderEndOnceThereHasBeenNoneForLong() throws {
    let server = try TestServer()
    let patient = try server.call(.watch, create("a")).client
    let demanding = try server.call(
      .watch, create("a"), fields: [HTTPField("hasleader", "true")]
    ).client
    server.receive(.softState(.init(role: .follower, leader: 0, term: 3)))
    for _ in 0..<29 { server.receive(.tick) }
    #expect(demanding.status == nil)
    server.receive(.tick)
    #expect(demanding.error == "etcdserver: no leader")
    #expect(patient.status == nil)
  }

  @Test func shutdownEndsStreams() throws {
    let server = try TestServer()
    let client = try server.call(.watch, create("a")).client
    server.receive(.shutdown)
    #expect(client.error == "etcdserver: server stopped")
    #expect(told(server) == ["open", "create a", "close"])
  }

  @Test func deadlineEndsAStream() throws {
    let server = try TestServer()
    let client = try server.call(.watch, create("a"), timeout: .seconds(1)).client
    server.wait(.seconds(1))
    #expect(client.status?.code == .deadlineExceeded)
  }
}
