import ApusBase
import ApusHTTP
import EtcdAPI
import EtcdClient
import FoundationEssentials
import SwiftProtobuf
import Synchronization
import Testing

private func entry(_ key: String, created: Int64) -> Mvccpb_KeyValue {
  var entry = Mvccpb_KeyValue()
  entry.key = Data(key.utf8)
  entry.createRevision = created
  return entry
}

private func range(_ revision: Int64, _ entries: Mvccpb_KeyValue...) -> Etcdserverpb_RangeResponse {
  var response = Etcdserverpb_RangeResponse()
  response.header.revision = revision
  response.kvs = entries
  return response
}

/// A member that knows lease 0x10 and plays a given history of a lock named `L`.
private final class Queue: Sendable {
  /// What the range calls get, in order; then nothing more.
  let ranges: Mutex<[Etcdserverpb_RangeResponse]>
  let seen = Mutex<[String]>([])
  let oldest: String

  init(oldest: String, ranges: [Etcdserverpb_RangeResponse]) {
    self.oldest = oldest
    self.ranges = Mutex(ranges)
  }

  func note(_ text: String) { seen.withLock { $0.append(text) } }

  func answer(_ call: ServerCall, _ message: [UInt8]) throws {
    func reply(_ response: some Message) throws {
      call.reply(message: try response.serializedBytes())
    }
    switch call.path {
    case "/etcdserverpb.Lease/LeaseGrant":
      try reply(Etcdserverpb_LeaseGrantResponse.with { ($0.id, $0.ttl) = (16, 60) })
    case "/etcdserverpb.Lease/LeaseKeepAlive":
      try reply(Etcdserverpb_LeaseKeepAliveResponse.with { ($0.id, $0.ttl) = (16, 60) })
    case "/etcdserverpb.KV/Txn":
      let request = try Etcdserverpb_TxnRequest(serializedBytes: message)
      guard request.success.count == 2 else {
        note("release \(String(decoding: request.compare[0].key, as: UTF8.self))")
        return try reply(Etcdserverpb_TxnResponse())
      }
      var response = Etcdserverpb_TxnResponse()
      response.header.revision = 7
      response.responses = [Etcdserverpb_ResponseOp(), Etcdserverpb_ResponseOp()]
      response.responses[0].responsePut = Etcdserverpb_PutResponse()
      response.responses[1].responseRange = range(7, entry(oldest, created: 5))
      try reply(response)
    case "/etcdserverpb.KV/Range":
      let request = try Etcdserverpb_RangeRequest(serializedBytes: message)
      note("range \(String(decoding: request.key, as: UTF8.self)) \(request.maxCreateRevision)")
      try reply(ranges.withLock { $0.isEmpty ? range(99) : $0.removeFirst() })
    case "/etcdserverpb.Watch/Watch":
      let create = try Etcdserverpb_WatchRequest(serializedBytes: message).createRequest
      note("watch \(String(decoding: create.key, as: UTF8.self)) \(create.startRevision)")
      let created = Etcdserverpb_WatchResponse.with {
        ($0.created, $0.header.revision) = (true, 20)
      }
      call.send(message: try created.serializedBytes())
      if create.key == Data("L/silent".utf8) { return }
      var response = Etcdserverpb_WatchResponse()
      response.events = [.with { ($0.type, $0.kv) = (.delete, entry("", created: 0)) }]
      call.send(message: try response.serializedBytes())
    default: call.finish(GRPCStatus(.unimplemented, call.path))
    }
  }

  func serve() throws -> FakeServer {
    try FakeServer { _, call, message in
      do { try self.answer(call, message) } catch { call.finish(GRPCStatus(.internal, "\(error)")) }
    }
  }
}

@Suite(AfterBusyTests()) struct LeaseSessionTests {
  @Test func withoutRivalsOneCallIsEnough() async throws {
    let queue = Queue(oldest: "L/10", ranges: [])
    let server = try queue.serve()
    defer { server.stop() }
    let session = try await LeaseSession(try EtcdClient(endpoints: [server.endpoint]), ttl: 60)
    let lock = try await session.acquire(Data("L".utf8))
    #expect(lock?.key == Data("L/10".utf8) && lock?.revision == 7)
    #expect(queue.seen.withLock { $0 } == [])
    try await lock?.release()
    #expect(queue.seen.withLock { $0 } == ["release L/10"])
  }

  /// Each waits for the one before it, and looks again when that one is gone.
  @Test func whoWaitsLooksForItsPredecessor() async throws {
    let queue = Queue(
      oldest: "L/a",
      ranges: [
        range(9, entry("L/b", created: 6)), range(12, entry("L/a", created: 5)), range(14),
        range(15, entry("L/10", created: 7)),
      ])
    let server = try queue.serve()
    defer { server.stop() }
    let session = try await LeaseSession(try EtcdClient(endpoints: [server.endpoint]), ttl: 60)
    let lock = try await session.acquire(Data("L".utf8))
    #expect(lock?.revision == 15)
    #expect(
      queue.seen.withLock { $0 } == [
        "range L/ 6", "watch L/b 9", "range L/ 6", "watch L/a 12", "range L/ 6", "range L/10 0",
      ])
  }

  /// The watch would miss the deletion, because the store has gone back to an earlier revision.
  @Test func whoWaitsLooksAgainAfterARestore() async throws {
    let queue = Queue(
      oldest: "L/silent",
      ranges: [
        range(110, entry("L/silent", created: 6)), range(20), range(20),
        range(21, entry("L/10", created: 7)),
      ])
    let server = try queue.serve()
    defer { server.stop() }
    let session = try await LeaseSession(try EtcdClient(endpoints: [server.endpoint]), ttl: 60)
    #expect(try await session.acquire(Data("L".utf8))?.revision == 21)
  }

  @Test func aKeyThatIsGoneOwnsNothing() async throws {
    let server = try Queue(oldest: "L/a", ranges: []).serve()
    defer { server.stop() }
    let session = try await LeaseSession(try EtcdClient(endpoints: [server.endpoint]), ttl: 60)
    let lock = try await session.acquire(Data("L".utf8))
    #expect(lock == nil)
  }

  @Test func whoGivesUpLeavesTheQueue() async throws {
    let queue = Queue(oldest: "L/silent", ranges: [range(9, entry("L/silent", created: 5))])
    let server = try queue.serve()
    defer { server.stop() }
    let session = try await LeaseSession(try EtcdClient(endpoints: [server.endpoint]), ttl: 60)
    let task = Task { try await session.acquire(Data("L".utf8)) }
    #expect(await eventually { queue.seen.withLock { $0 }.contains("watch L/silent 9") })
    task.cancel()
    await #expect(throws: EtcdClientError(.cancelled, "context canceled")) { try await task.value }
    #expect(queue.seen.withLock { $0.last } == "release L/10")
  }
}
