// The client's end of one HTTP/2 connection that carries gRPC calls. Bytes in, bytes out.
//
// Both EtcdClient and apus-bench stand on it. The generator shares its machine with the servers
// that it measures: calls have no objects here, and everything that a turn produces leaves with one
// write. A library that keeps account of streams, priorities and errors in general took two thirds
// of its time.

package import ApusBase
package import ApusHTTP

/// What a session tells its owner. Comes from within its methods `receive` and `close`, but for
/// `sessionHasOutput`.
package protocol CallSessionOwner: AnyObject {
  /// One whole message of an answer. Its memory is valid only now.
  func session(received message: UnsafeRawBufferPointer, for call: Int)
  /// A call is over, and its place free again. `code` is its gRPC status.
  func session(ended call: Int, code: Int, message: String)
  /// There is something to send, for the first time since `appendOutput` was called.
  func sessionHasOutput()
}

/// The calls of one connection. For one thread.
///
/// A call is a number, its place, which another takes when it has ended. Owners that know how many
/// calls they make at once reserve the first places for themselves.
package final class CallSession {
  package struct Settings: Sendable {
    package var fields: RequestFields
    /// Bytes that the server may send ahead on each stream, and on all of them.
    package var streamWindowBytes = 4 << 20
    package var connectionWindowBytes = 16 << 20
    /// Largest message taken.
    package var messageBytesMax = Int(Int32.max)

    package init(fields: RequestFields) { self.fields = fields }
  }

  /// Bytes that are put together for one write, about.
  package static let writeBytes = 1 << 20
  private static let bodyBytesKept = 64 << 10
  /// What stands before a request that a reserved place takes.
  package static let frameRoom = [UInt8](repeating: 0, count: GRPCMessageFramer.prefixBytes)

  let settings: Settings
  unowned let owner: any CallSessionOwner
  var calls: [Call]
  private let reserved: Int
  private var free: [Int] = []
  var streams = StreamTable()
  private var reader = FrameReader()
  var responses = ResponseHeaders()
  var requests = RequestHeaders()
  /// Frames that belong to no call.
  var control: [UInt8] = []
  /// Calls with something to send, and those that wait for the server's leave.
  private var unsent: [Int] = []
  private var stalled: [Int] = []
  private var hasAnnouncedOutput = false

  /// What the server takes, on all streams and on a new one.
  var window = Setting.windowDefault
  var streamWindow = Setting.windowDefault
  var streamsMax = Int.max
  /// Bytes received since the server was last told that they are done with.
  var unacknowledged = 0
  /// A header block of which a part has come.
  var block: (head: FrameHead, bytes: [UInt8])?

  /// The server takes no new calls; open ones go on.
  package internal(set) var isDraining = false
  /// Why the connection is over; nil while it is not.
  package private(set) var endReason: String?
  /// Bytes of messages so far.
  package internal(set) var receivedBytes = 0

  /// - Parameter reserved: places for `begin(at:)`.
  package init(_ settings: Settings, owner: any CallSessionOwner, reserved: Int = 0) {
    self.settings = settings
    self.owner = owner
    self.reserved = reserved
    calls = Array(repeating: Call(), count: reserved)
    control.appendPreface(
      streamWindow: settings.streamWindowBytes, connectionWindow: settings.connectionWindowBytes)
  }

  package var acceptsCalls: Bool { !isDraining && endReason == nil }
  private var isIdle: Bool { streams.openCount == 0 && unsent.isEmpty && stalled.isEmpty }

  // MARK: Calls

  /// Begins a call at any free place. Its messages follow with `send`.
  package func begin(_ method: EtcdMethod, _ fields: [HTTPField]) -> Int {
    let call = free.popLast() ?? calls.count
    if call == calls.count { calls.append(Call()) }
    calls[call].begin(method, isHalfClosed: false, takesMessages: true)
    calls[call].fields = fields
    return call
  }

  /// Begins a call at a reserved place with one request.
  ///
  /// - Parameters:
  ///   - request: stands behind ``frameRoom``. The buffer is exchanged for a used one.
  ///   - takesMessages: false if the outcome alone matters.
  package func begin(
    at call: Int, _ method: EtcdMethod, _ request: inout [UInt8], takesMessages: Bool = false
  ) {
    calls[call].begin(method, isHalfClosed: true, takesMessages: takesMessages)
    calls[call].take(&request)
    enqueue(call)
  }

  package func send(_ message: [UInt8], on call: Int) {
    calls[call].append(message)
    enqueue(call)
  }

  package func send(_ messages: FramedMessages, on call: Int) {
    for piece in messages.pieces { calls[call].append(framed: piece) }
    enqueue(call)
  }

  /// Tells the server that no message follows.
  package func halfClose(_ call: Int) {
    calls[call].isHalfClosed = true
    enqueue(call)
  }

  /// Ends a call without a word to the owner.
  package func cancel(_ call: Int) {
    let stream = calls[call].stream
    if stream != 0 { reset(stream, .cancel) }
    release(call)
  }

  /// Keeps back messages, and the server from sending more than the stream's window.
  package func pause(_ call: Int) { calls[call].isPaused = true }

  /// Delivers what was kept back before it returns.
  package func resume(_ call: Int) {
    guard calls[call].isPaused else { return }
    calls[call].isPaused = false
    let stream = calls[call].stream
    guard !calls[call].isDelivering, stream != 0 else { return }
    deliverPartial(call, stream)
    guard streams[stream] == call, !calls[call].isPaused else { return }
    acknowledgeWithheld(call)
    if calls[call].hasRemoteEnded { finish(stream, call) }
    if wantsWrite { announceOutput() }
  }

  /// Asks for a sign of life.
  package func ping() {
    control.appendFrame(.ping, count: 8)
    control.append(contentsOf: "areyouup".utf8)
    announceOutput()
  }

  // MARK: Ends

  func fail(_ reason: String) {
    if endReason == nil { endReason = reason }
  }

  /// The connection is gone: all calls end with code `unavailable` and this reason. Idempotent.
  package func close(_ reason: String) {
    fail(reason)
    for call in calls.indices where calls[call].isOpen {
      release(call)
      owner.session(ended: call, code: StatusCode.unavailable.rawValue, message: reason)
    }
  }

  func reset(_ stream: UInt32, _ code: ResetCode) {
    streams.end(stream)
    control.appendFrame(.reset, count: 4, stream: stream)
    control.appendNumber(code.rawValue)
    wakeStalled()
    announceOutput()
  }

  /// Frees a call's place. Its stream must have ended.
  func release(_ call: Int) {
    if calls[call].isQueued {
      unsent.removeAll { $0 == call }
      stalled.removeAll { $0 == call }
    }
    calls[call].end(keepingBytes: Self.bodyBytesKept)
    if call >= reserved { free.append(call) }
  }

  // MARK: Bytes

  /// Takes bytes from the server.
  ///
  /// - Returns: false if the connection is over: send what is left, then call ``close(_:)``.
  package func receive(_ bytes: UnsafeRawBufferPointer) -> Bool {
    let isTaken = reader.feed(bytes) { head, payload in
      received(head, payload)
      return endReason == nil
    }
    if !isTaken { fail("the server sent a frame that is too large") }
    if isDraining, isIdle { fail("the server ended the connection") }
    if !control.isEmpty { announceOutput() }
    return endReason == nil
  }

  private func enqueue(_ call: Int) {
    guard !calls[call].isQueued else { return }
    calls[call].isQueued = true
    unsent.append(call)
    announceOutput()
  }

  func announceOutput() {
    guard !hasAnnouncedOutput else { return }
    hasAnnouncedOutput = true
    owner.sessionHasOutput()
  }

  /// The server takes more than before.
  func wakeStalled() {
    guard !stalled.isEmpty else { return }
    unsent += stalled
    stalled = []
    announceOutput()
  }

  package var wantsWrite: Bool { !control.isEmpty || !unsent.isEmpty }

  /// Appends what there is to send, up to about ``writeBytes``.
  package func appendOutput(to output: inout [UInt8]) {
    hasAnnouncedOutput = false
    output.append(contentsOf: control)
    control.removeAll(keepingCapacity: true)
    var done = 0
    while done < unsent.count, output.count < Self.writeBytes {
      let call = unsent[done]
      if write(call, into: &output) {
        calls[call].isQueued = false
      } else {
        stalled.append(call)
      }
      done += 1
    }
    if done == unsent.count {
      unsent.removeAll(keepingCapacity: true)
    } else {
      unsent.removeFirst(done)
    }
  }

  /// Writes as much of a call as the server takes now; false if something is left.
  private func write(_ call: Int, into output: inout [UInt8]) -> Bool {
    if calls[call].stream == 0, !open(call, into: &output) { return false }
    let stream = calls[call].stream
    let total = calls[call].body.count
    while calls[call].sent < total {
      let start = calls[call].sent
      let count = min(total - start, FrameHead.payloadBytesMax, window, calls[call].window)
      guard count > 0 else { return false }
      let isLast = start + count == total && calls[call].isHalfClosed
      output.appendFrame(
        .data, count: count, flags: isLast ? FrameHead.endsStream : 0, stream: stream)
      output.append(contentsOf: calls[call].body[start..<start + count])
      calls[call].sent += count
      calls[call].window -= count
      window -= count
      if isLast { calls[call].hasSentEnd = true }
    }
    if calls[call].isHalfClosed, !calls[call].hasSentEnd {
      output.appendFrame(.data, count: 0, flags: FrameHead.endsStream, stream: stream)
      calls[call].hasSentEnd = true
    }
    return true
  }

  private func open(_ call: Int, into output: inout [UInt8]) -> Bool {
    guard streams.openCount < streamsMax else { return false }
    let id = streams.begin(call)
    if streams.isNearlyUsedUp { isDraining = true }
    calls[call].stream = id
    calls[call].window = streamWindow
    let start = output.count
    output.appendFrame(.headers, count: 0, flags: FrameHead.endsHeaders, stream: id)
    requests.append(calls[call].method, settings.fields, calls[call].fields, to: &output)
    let count = output.count - start - FrameHead.byteCount
    if count <= FrameHead.payloadBytesMax {
      output.setFrameCount(count, at: start)
    } else {
      output.splitHeaders(at: start, stream: id)
    }
    return true
  }
}
