import ApusActors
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
    server.services.flushPipeline()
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
      case .sent(_, let receipt): "sent \(receipt)"
      }
    }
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

  @Test(arguments: [
    WatchOutput.denied(watchID: 0), .damaged(watchID: 0), .refused(reason: "no", revision: 1),
  ])
  func aStreamFailsIfItsClientIgnoresTheEndOfAWatcher(_ output: WatchOutput) throws {
    let server = try TestServer()
    let (_, rpc) = try server.call(.watch, create("a"))
    let stream = try #require(server.takeWatchStream())
    server.receive(.watch([WatchDelivery(stream: stream, outputs: [output])]))
    server.wait(.seconds(4))
    #expect(!rpc.isFinished)
    server.wait(.seconds(57))
    #expect(rpc.isFinished)
  }

  @Test func aStreamOutlastsANoticedEndAndARefusalBesideOtherWatchers() throws {
    let server = try TestServer()
    let (_, rpc) = try server.call(.watch, create("a"))
    let stream = try #require(server.takeWatchStream())
    let refusal = WatchOutput.refused(reason: "no", revision: 1)
    let outputs = [refusal, .created(watchID: 3, revision: 1), refusal, .denied(watchID: 3)]
    server.receive(.watch([WatchDelivery(stream: stream, outputs: outputs)]))
    try server.send(Etcdserverpb_WatchRequest.with { $0.cancelRequest.watchID = 3 }, to: rpc)
    server.wait(.seconds(61))
    #expect(!rpc.isFinished)
  }

  @Test func eventsWaitUntilTheClientTakesThem() throws {
    let server = try TestServer()
    let (client, rpc) = try server.call(.watch, create("a"))
    let stream = try #require(server.takeWatchStream())
    let keys = ["a", String(repeating: "b", count: 20_000), "c"]
    client.queuedBytes = 1 << 20
    let outputs = keys.map { WatchOutput.deletion($0, at: 2) }
    server.receive(.watch([WatchDelivery(stream: stream, outputs: outputs, receipt: 7)]))
    #expect(client.messages.isEmpty && told(server).isEmpty && !rpc.isPaused)

    client.queuedBytes = 0
    server.services.becameWritable(rpc)
    let responses = try client.messages.map { try Etcdserverpb_WatchResponse(serializedBytes: $0) }
    #expect(responses.map { String(decoding: $0.events[0].kv.key, as: UTF8.self) } == keys)
    #expect(told(server) == ["sent 7"] && server.pipeline.member.settings.memory.events.used == 0)
  }

  @Test func requestsStopWhileManyAnswersAreUnread() throws {
    let server = try TestServer()
    let (client, rpc) = try server.call(.watch, create("a"))
    let stream = try #require(server.takeWatchStream())
    let answers = [WatchOutput](repeating: .progress(watchID: -1, revision: 1), count: 2000)
    client.queuedBytes = 1 << 20
    server.receive(.watch([WatchDelivery(stream: stream, outputs: answers)]))
    #expect(rpc.isPaused)
    client.queuedBytes = 0
    server.services.becameWritable(rpc)
    #expect(!rpc.isPaused && client.messages.count == 2000)
  }

  @Test func onlyCopiesOfMoreThanASliceWaitForMemory() throws {
    let memory = MemoryBudget(bytes: 32 << 20)
    let server = try TestServer { $0.memory = memory }
    let client = try server.call(.watch, create("a")).client
    let stream = try #require(server.takeWatchStream())
    var unread = Permit(of: memory.responses, bytes: 32 << 20)
    let large = WatchOutput.deletion(String(repeating: "a", count: 300_000), at: 2)
    let slice = WatchOutput.deletion(String(repeating: "a", count: 60_000), at: 2)
    server.receive(.watch([WatchDelivery(stream: stream, outputs: [slice, large, large])]))
    server.receive(.tick)
    #expect(client.messages.count == 1)
    unread.resize(to: memory.responses.limit - 1)
    server.receive(.tick)
    #expect(client.messages.count == 3)
    unread.resize(to: 0)
  }

  @Test func aRevisionBeyondTheLargestMessageEndsTheStreamWithAdvice() throws {
    let server = try TestServer()
    let client = try server.call(.watch, create("a")).client
    let stream = try #require(server.takeWatchStream())
    let value = PreviousValue.deferred(record: Revision(main: 1), byteCount: 1 << 32)
    let output = WatchOutput.deletion("a", at: 2, previous: value)
    var deliveries = [WatchDelivery(stream: stream, outputs: [output])]
    DeferredValues.attach(to: &deliveries, reader: Inbox(name: "unused"))
    server.receive(.watch(deliveries))
    #expect(client.status?.code == .resourceExhausted && client.messages.isEmpty)
    #expect(client.status?.hint == "create the watch with the option fragment")
    #expect(told(server) == ["close"])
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

extension WatchOutput {
  static func deletion(_ key: String, at revision: Int64, previous: PreviousValue? = nil)
    -> WatchOutput
  {
    var keyValue = ProtobufWriter()
    keyValue.field(1, key.utf8)
    keyValue.field(3, signed: revision)
    let change = Change(
      kind: .delete, key: Bytes(key.utf8), revision: Revision(main: revision),
      keyValue: keyValue.bytes)
    let event = WatchEvent(change: change, previous: previous, budget: nil)
    return .events(
      WatchBatch(
        watchID: 0, headerRevision: revision, events: [event], bytes: event.byteCount,
        fragment: false))
  }
}
