// The client's end of one HTTP/2 connection that carries gRPC calls. Bytes in, bytes out.
//
// EtcdClient and apus-bench both use it. The load generator shares its machine with the servers
// that it measures, so calls need no objects, and each turn ends in one write. A general HTTP/2
// library would triple the generator's CPU time.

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
  /// The next bytes of a large message, for a call that takes pieces. Their memory is valid only now.
  ///
  /// - Parameter byteCount: the length of the message with its first piece, and otherwise nil.
  func session(receivedPiece piece: UnsafeRawBufferPointer, of byteCount: Int?, for call: Int)
}

extension CallSessionOwner {
  package func session(
    receivedPiece piece: UnsafeRawBufferPointer, of byteCount: Int?, for call: Int
  ) {
    preconditionFailure("pieces are delivered only to an owner that has asked for them")
  }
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
    /// Whether `fields` announce gzip. A server may then compress its responses too.
    var usesGzip = false

    package init(fields: RequestFields) { self.fields = fields }
  }

  /// A call in a queue. It is skipped if the call has ended meanwhile, because removing it from
  /// the queue would take linear time.
  private struct Queued {
    let call: Int32
    let generation: UInt32
  }

  /// Bytes that are put together for one write, about.
  package static let writeBytes = 1 << 20
  private static let bodyBytesKept = 64 << 10
  /// A call that takes pieces gets messages of up to this size whole. It is small, because a server
  /// interleaves its responses, and all of them would wait here for their last frames.
  static let wholeMessageBytesMax = FrameHead.payloadBytesMax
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
  /// Calls with something to send.
  private var unsent: [Queued] = []
  /// Calls that have a stream and wait for its flow control window, or for the connection's.
  private var stalled: [Queued] = []
  /// Calls that wait until the server accepts another stream.
  private var unopened = FirstInFirstOut<Queued>()
  private var openCallCount = 0
  private var hasAnnouncedOutput = false

  /// What the server takes, on all streams and on a new one.
  var window = Setting.windowDefault
  var streamWindow = Setting.windowDefault
  var streamsMax = Int.max
  /// Bytes received since the server was last told that they are done with.
  var unacknowledged = 0
  /// A header block of which a part has come.
  var block: (head: FrameHead, bytes: [UInt8])?

  /// While this is set, the server can send no more than the rest of the connection's window.
  var holdsWindow = false {
    didSet {
      acknowledgeConnection()
      if !control.isEmpty { announceOutput() }
    }
  }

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
  private var isIdle: Bool { openCallCount == 0 }
  private var canOpenStream: Bool { streams.openCount < streamsMax && window > 0 }

  // MARK: Calls

  /// Begins a call at any free place. Its messages follow with `send`.
  package func begin(_ method: EtcdMethod, _ fields: [HTTPField]) -> Int {
    let call = free.popLast() ?? calls.count
    if call == calls.count { calls.append(Call()) }
    calls[call].begin(method, isHalfClosed: false, takesMessages: true)
    calls[call].fields = fields
    openCallCount += 1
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
    openCallCount += 1
    enqueue(call)
  }

  package func send(_ message: [UInt8], on call: Int) {
    if settings.usesGzip {
      calls[call].append(message.withUnsafeBytes(Gzip.compress), isCompressed: true)
    } else {
      calls[call].append(message)
    }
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

  /// Lets the server send `bytes` further ahead on a call whose response has begun.
  func widenWindow(of call: Int, by bytes: Int) {
    guard !calls[call].hasRemoteEnded else { return }
    control.appendWindowUpdate(bytes, stream: calls[call].stream)
    announceOutput()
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
    endStream(stream)
    control.appendFrame(.reset, count: 4, stream: stream)
    control.appendNumber(code.rawValue)
    announceOutput()
  }

  /// Frees a call's place. Its stream must have ended.
  func release(_ call: Int) {
    openCallCount -= 1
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

  /// Also sends the headers of a call that has no message yet.
  func enqueue(_ call: Int) {
    guard !calls[call].isQueued else { return }
    calls[call].isQueued = true
    unsent.append(Queued(call: Int32(call), generation: calls[call].generation))
    announceOutput()
  }

  func announceOutput() {
    guard !hasAnnouncedOutput else { return }
    hasAnnouncedOutput = true
    owner.sessionHasOutput()
  }

  /// The server has enlarged a flow control window or changed its settings.
  func wakeStalled() {
    unsent += stalled
    stalled = []
    if wantsWrite { announceOutput() }
  }

  /// Forgets a stream, which may allow a waiting call to open one.
  func endStream(_ stream: UInt32) {
    streams.end(stream)
    if unopened.count > 0 { announceOutput() }
  }

  package var wantsWrite: Bool {
    !control.isEmpty || !unsent.isEmpty || unopened.count > 0 && canOpenStream
  }

  /// Appends what there is to send, up to about ``writeBytes``.
  package func appendOutput(to output: inout [UInt8]) {
    hasAnnouncedOutput = false
    output.append(contentsOf: control)
    control.removeAll(keepingCapacity: true)
    var done = 0
    while done < unsent.count, output.count < Self.writeBytes {
      write(unsent[done], mayOpen: unopened.count == 0, into: &output)
      done += 1
    }
    if done == unsent.count {
      unsent.removeAll(keepingCapacity: true)
    } else {
      unsent.removeFirst(done)
    }
    while canOpenStream, output.count < Self.writeBytes, let next = unopened.popFirst() {
      write(next, mayOpen: true, into: &output)
    }
  }

  /// Writes a queued call, or moves it to the queue in which it has to wait.
  private func write(_ queued: Queued, mayOpen: Bool, into output: inout [UInt8]) {
    let call = Int(queued.call)
    guard calls[call].generation == queued.generation else { return }
    if calls[call].stream == 0 {
      guard mayOpen, canOpenStream else { return unopened.append(queued) }
      open(call, into: &output)
    }
    if writeBody(call, into: &output) {
      calls[call].isQueued = false
    } else {
      stalled.append(queued)
    }
  }

  /// Writes as much of a call as the server takes now; false if something is left.
  private func writeBody(_ call: Int, into output: inout [UInt8]) -> Bool {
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

  private func open(_ call: Int, into output: inout [UInt8]) {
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
  }
}
