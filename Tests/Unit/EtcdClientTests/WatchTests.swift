import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import EtcdClient
import FoundationEssentials
import Logging
import SwiftProtobuf
import Synchronization
import Testing

private func bytes(_ message: some Message) -> [UInt8] { (try? message.serializedBytes()) ?? [] }

private func response(
  _ revisions: Int64..., deletes: Bool = false, isFragment: Bool = false
) -> [UInt8] {
  var response = Etcdserverpb_WatchResponse()
  response.fragment = isFragment
  response.header.revision = revisions.last ?? 0
  response.events = revisions.map { revision in
    var event = Mvccpb_Event()
    event.type = deletes ? .delete : .put
    event.kv.key = Data("k".utf8)
    event.kv.modRevision = revision
    return event
  }
  return bytes(response)
}

private func created(_ revision: Int64) -> [UInt8] {
  bytes(
    Etcdserverpb_WatchResponse.with {
      $0.created = true
      $0.header.revision = revision
    })
}

private func create(_ message: [UInt8]) -> Etcdserverpb_WatchCreateRequest {
  (try? Etcdserverpb_WatchRequest(serializedBytes: message))?.createRequest ?? .init()
}

private func status(_ error: EtcdError) -> GRPCStatus {
  GRPCStatus(StatusCode(rawValue: error.code.rawValue) ?? .unknown, error.message)
}

/// Remembers what is logged.
private struct Notebook: LogHandler {
  final class Lines: Sendable {
    let all = Mutex<[String]>([])
  }

  let lines: Lines
  var metadata: Logger.Metadata = [:]
  var logLevel = Logger.Level.trace

  subscript(metadataKey key: String) -> Logger.Metadata.Value? {
    get { metadata[key] }
    set { metadata[key] = newValue }
  }

  func log(event: LogEvent) {
    lines.all.withLock { $0.append("\(event.level) \(event.message)") }
  }
}

@Suite(AfterBusyTests()) struct WatchTests {
  @Test func whatIsTriedAgainIsLogged() async throws {
    let server = try FakeServer { server, call, message in
      let start = create(message).startRevision
      call.send(message: created(20))
      if start == 0 {
        server.loop.execute { server.loop.execute { server.dropConnections() } }
      } else {
        call.send(message: response(start))
      }
    }
    defer { server.stop() }
    let lines = Notebook.Lines()
    var configuration = EtcdClient.Configuration()
    configuration.logger = Logger(label: "test") { _ in Notebook(lines: lines) }
    let client = try EtcdClient(endpoints: [server.endpoint], configuration: configuration)
    var iterator = client.watch("k").makeAsyncIterator()
    #expect(try await iterator.next()?.revision == 21)
    let seen = lines.all.withLock { $0 }
    #expect(seen.filter { $0 == "debug connected" }.count == 2)
    #expect(seen.contains("info connection failed; retrying"))
    #expect(seen.contains("info watch interrupted; resuming"))
  }

  @Test func changesComeOneByOneAcrossALostConnection() async throws {
    let starts = Mutex<[Int64]>([])
    let server = try FakeServer { server, call, message in
      let start = create(message).startRevision
      starts.withLock { $0.append(start) }
      call.send(message: created(20))
      if start == 3 {
        call.send(message: response(4, 5, 5))
        server.loop.execute { server.loop.execute { server.dropConnections() } }
      } else {
        call.send(message: response(start, deletes: true))
      }
    }
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    var changes: [EtcdClient.Change] = []
    for try await change in client.watch(.prefix("k"), from: 3) {
      changes.append(change)
      if changes.count == 4 { break }
    }
    #expect(changes.map(\.revision) == [4, 5, 5, 6])
    #expect(changes.map(\.kind) == [.put, .put, .put, .delete])
    #expect(starts.withLock { $0 } == [3, 6])
    // Leaving the loop ends the call.
    #expect(await eventually { server.log.contains("cancelled /etcdserverpb.Watch/Watch") })
  }

  @Test func revisionsStayWholeAcrossFragmentsAndALostConnection() async throws {
    let starts = Mutex<[Int64]>([])
    let server = try FakeServer { server, call, message in
      let start = create(message).startRevision
      starts.withLock { $0.append(start) }
      call.send(message: created(20))
      if start == 2 {
        call.send(message: response(2, 3, 3, 4))
        call.send(message: response(5, 5, isFragment: true))
        server.loop.execute { server.loop.execute { server.dropConnections() } }
      } else {
        call.send(message: response(4))
        call.send(message: response(5, 5, isFragment: true))
        call.send(message: response(5, 6))
      }
    }
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    var seen: [[Int64]] = []
    for try await revision in client.watch(.prefix("k"), from: 3).revisions.prefix(4) {
      #expect(revision.changes.first?.revision == revision.number)
      seen.append(revision.changes.map(\.revision))
    }
    #expect(seen == [[3, 3], [4], [5, 5, 5], [6]])
    #expect(starts.withLock { $0 } == [2, 4])
  }

  @Test func aLiveCopyOutlastsOutagesButNotARefusal() async throws {
    let calls = Mutex<[String]>([])
    let server = try FakeServer { _, call, message in
      let list = try? Etcdserverpb_RangeRequest(serializedBytes: message)
      let name =
        call.path.hasSuffix("Watch")
        ? "watch \(create(message).startRevision)" : list?.serializable == false ? "list" : "stale"
      let count = calls.withLock { calls in
        calls.append(name)
        return calls.count
      }
      switch count {
      case 1: call.finish(status(.tooManyRequests))
      case 2:
        call.send(message: bytes(Etcdserverpb_RangeResponse.with { $0.header.revision = 7 }))
        call.finish(.ok)
      case 3:
        call.send(message: response(8, 9))
        call.finish(status(.noLeader))
      default: call.finish(status(.permissionDenied))
      }
    }
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    var states = client.liveCopy(of: .prefix("k")).makeAsyncIterator()
    let (listed, changed) = (try await states.next(), try await states.next())
    #expect(listed?.revision == 7 && listed?.entries == [:])
    #expect(changed?.revision == 9 && changed?["k"]?.modRevision == 9)
    let error = await #expect(throws: EtcdClientError.self) { try await states.next() }
    #expect(error?.reason == .permissionDenied)
    #expect(calls.withLock { $0 } == ["list", "list", "watch 7", "watch 9"])
  }

  @Test func cancellationEndsALiveCopyDuringAnOutage() async throws {
    let server = try FakeServer { _, call, _ in call.finish(status(.tooManyRequests)) }
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    let task = Task { for try await _ in client.liveCopy(of: .all) {} }
    #expect(await eventually { server.log.contains("/etcdserverpb.KV/Range") })
    task.cancel()
    let error = await #expect(throws: EtcdClientError.self) { try await task.value }
    #expect(error?.code == .cancelled)
  }

  @Test func aQuietWatchGoesOnFromTheLastProgress() async throws {
    let starts = Mutex<[Int64]>([])
    let server = try FakeServer { server, call, message in
      let request = create(message)
      #expect(request.progressNotify)
      starts.withLock { $0.append(request.startRevision) }
      call.send(message: created(10))
      if request.startRevision == 0 {
        call.send(message: bytes(Etcdserverpb_WatchResponse.with { $0.header.revision = 500 }))
        server.loop.execute { server.loop.execute { server.dropConnections() } }
      } else {
        call.send(message: response(request.startRevision))
      }
    }
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    var iterator = client.watch("k").makeAsyncIterator()
    #expect(try await iterator.next()?.revision == 501)
    #expect(starts.withLock { $0 } == [0, 501])
  }

  @Test func aCompactionIsAnErrorThatSaysWhatIsLeft() async throws {
    let server = try FakeServer { _, call, _ in
      call.send(message: created(9))
      call.send(
        message: bytes(
          Etcdserverpb_WatchResponse.with {
            $0.canceled = true
            $0.compactRevision = 5
          }))
    }
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    var iterator = client.watch("k", from: 2).makeAsyncIterator()
    let error = await #expect(throws: EtcdClientError.self) { try await iterator.next() }
    #expect(error?.reason == .compacted && error?.compactRevision == 5)
  }

  @Test(arguments: [
    ("rpc error: code = PermissionDenied desc = etcdserver: permission denied", true),
    ("etcdserver: permission denied", true), ("something else", false),
  ])
  func aRefusedWatchKeepsItsReason(_ reason: String, _ isPermission: Bool) async throws {
    let server = try FakeServer { _, call, _ in
      call.send(
        message: bytes(
          Etcdserverpb_WatchResponse.with {
            $0.created = true
            $0.canceled = true
            $0.cancelReason = reason
          }))
    }
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    var iterator = client.watch("k").makeAsyncIterator()
    let error = await #expect(throws: EtcdClientError.self) { try await iterator.next() }
    #expect((error?.reason == .permissionDenied) == isPermission)
    #expect(error.map { reason.hasSuffix($0.message) } == true)
  }
}
