// Watchers on many streams, and the events that reach them.

import ApusActors
import ApusBase
import Synchronization

/// How watchers are spread and what they watch.
struct WatchPlan: Sendable {
  var target: LoadTarget
  var watchers: Int
  var connections: Int
  /// Per connection.
  var streams: Int
  var keys: KeyShape
  var keySpace: Int
  /// Watcher number i watches key i instead of all keys.
  var isOneKeyEach: Bool
}

struct WatchResult: Sendable {
  var created = 0
  var events = 0
  /// Of these, events that came before the end of the puts.
  var inTime = 0
  var latencies = Latencies()
  var problems: [String: Int] = [:]
}

/// Opens watchers and counts what they get. Loop thread only, as the loop checks; hence the
/// unchecked conformance.
final class WatchLoad: LoadConnectionOwner, @unchecked Sendable {
  let loop: EventLoop
  /// Events delivered so far. Any thread.
  let delivered = Atomic<Int>(0)
  private let plan: WatchPlan
  private var connections: [LoadConnection] = []
  private var dirty: [LoadConnection] = []
  private var result = WatchResult()
  private var onCreated: ((String?) -> Void)?
  private var isEnding = false
  /// Events of puts that were sent before this are not counted. It is set from the start,
  /// because on a busy machine the first events can arrive before `begin` has run.
  private var from: Instant = .now
  private var end: Instant = .never

  init(_ plan: WatchPlan) throws {
    self.plan = plan
    loop = try EventLoop()
    let servers = plan.target.servers()
    for index in 0..<plan.connections {
      connections.append(
        LoadConnection(
          server: servers[index % servers.count], index: index, slots: 0, loop: loop, owner: self,
          onDirty: { [unowned self] in dirty.append($0) }))
    }
    loop.onTurnEnd { [unowned self] in
      let due = dirty
      dirty.removeAll(keepingCapacity: true)
      for connection in due { connection.flush() }
    }
  }

  /// Connects and creates all watchers; `done` gets an error text, or nil. Loop thread only.
  func open(_ done: @escaping (String?) -> Void) {
    loop.preconditionOnLoop()
    onCreated = done
    for connection in connections { connection.connect(timeout: .seconds(10)) }
  }

  /// Counts events of puts from the first time on; those that come by the second are in time.
  func begin(from: Instant, end: Instant) {
    loop.preconditionOnLoop()
    self.from = from
    self.end = end
  }

  func finish() -> WatchResult {
    loop.preconditionOnLoop()
    isEnding = true
    for connection in connections { connection.close() }
    return result
  }

  func connectionReady(_ connection: LoadConnection) {
    let streams = plan.connections * plan.streams
    for stream in 0..<plan.streams {
      var requests = FramedMessages()
      let first = connection.index * plan.streams + stream
      for watcher in stride(from: first, to: plan.watchers, by: streams) {
        requests.append { $0.field(1, always: createRequest(watcher)) }
      }
      if requests.count > 0 { connection.openWatch(requests) }
    }
  }

  private func createRequest(_ watcher: Int) -> [UInt8] {
    var request = ProtobufWriter()
    if plan.isOneKeyEach {
      request.key(1, plan.keys, watcher % plan.keySpace)
    } else {
      request.field(1, plan.keys.prefix)
      request.field(2, plan.keys.prefixEnd)
    }
    return request.bytes
  }

  func connectionLost(_ connection: LoadConnection, reason: String) {
    fail(reason)
  }

  private func fail(_ reason: String) {
    if isEnding { return }
    result.problems[reason, default: 0] += 1
    let done = onCreated
    onCreated = nil
    done?(reason)
  }

  func watchReceived(
    _ connection: LoadConnection, stream: Int, _ message: UnsafeRawBufferPointer
  ) {
    do {
      let batch = try WatchBatch(message)
      if batch.canceled { fail("a watcher was canceled") }
      if batch.created {
        result.created += 1
        if result.created == plan.watchers {
          let done = onCreated
          onCreated = nil
          done?(nil)
        }
      }
      let sent = Instant(nanoseconds: batch.stamp)
      guard batch.events > 0, sent >= from else { return }
      result.events += batch.events
      if connection.now <= end { result.inTime += batch.events }
      delivered.add(batch.events, ordering: .relaxed)
      result.latencies.record(connection.now - sent, count: batch.events)
    } catch {
      fail("a watch response is not valid protobuf: \(error)")
    }
  }

  func watchEnded(_ connection: LoadConnection, stream: Int, code: Int, message: String) {
    fail("a watch stream ended: \(code) \(message)")
  }

  func callEnded(
    _ connection: LoadConnection, slot: Int, code: Int, message: String, now: Instant
  ) {}
}
