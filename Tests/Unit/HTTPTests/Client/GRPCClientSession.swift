import ApusBase
import ApusTestSupport
import CApusNGHTTP2

@testable import ApusHTTP

/// What a client session announces and allows. Times are nanoseconds.
struct GRPCClientConfiguration: Sendable {
  /// The `:authority` of every call.
  var authority: String
  /// `http` or `https`.
  var scheme = "http"
  var userAgent = "apus"
  /// Largest message accepted, after decompression too.
  var receiveMessageBytesMax = Int(Int32.max)
  var headerListBytesMax = 1 << 20
  var streamWindowBytes = 4 << 20
  var connectionWindowBytes = 16 << 20
  var writableLowBytes = 64 << 10
  /// A quiet connection with open calls is pinged after this; `.max` for never. Servers end
  /// connections that ping more often than every 5 s.
  var keepaliveInterval: Duration = .seconds(Int64.max)
  var keepaliveTimeout: Duration = .seconds(20)

  init(authority: String) {
    self.authority = authority
  }
}

/// What a request says before its messages, besides what all of them say.
private struct RequestHead: Equatable {
  let path: String
  let metadata: [HTTPField]
  let timeoutNanoseconds: UInt64?
  let isCompressing: Bool

  func packed(_ configuration: GRPCClientConfiguration) -> PackedFields {
    var fields = [HTTPField("user-agent", configuration.userAgent)]
    if let timeoutNanoseconds {
      fields.append(
        HTTPField("grpc-timeout", GRPCTimeout.format(nanoseconds: timeoutNanoseconds)))
    }
    if isCompressing { fields.append(HTTPField("grpc-encoding", "gzip")) }
    return PackedFields(
      [HTTPField(":path", path), HTTPField(":authority", configuration.authority)],
      fixed: configuration.scheme == "https" ? GRPCClientFields.secure : GRPCClientFields.plain,
      fields + metadata)
  }
}

/// The client side of one HTTP/2 connection that carries gRPC. Bytes in, bytes out.
///
/// Used by one thread, like ``GRPCServerSession``. The preface and settings are the first output.
final class GRPCClientSession: HTTP2Session {
  let configuration: GRPCClientConfiguration
  /// The server has sent GOAWAY: start new calls on another connection.
  var isDraining = false

  /// Calls that have not ended. Removal reorders them.
  private var calls: [ClientCall] = []
  private var keepalive: Keepalive?
  private var writable: [ClientCall] = []
  private var lastHead: RequestHead?
  private var lastFields: PackedFields?
  private static let keepalivePing: [UInt8] = Array("areyouup".utf8)

  init(configuration: GRPCClientConfiguration) {
    self.configuration = configuration
    super.init(HTTP2Connection(role: .client, configure: GRPCClientCallbacks.install))
    nghttp2_session_set_user_data(connection.raw, Unmanaged.passUnretained(self).toOpaque())
    connection.open(
      settings: [
        (id: NGHTTP2_SETTINGS_ENABLE_PUSH, value: 0),
        (id: NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, value: configuration.streamWindowBytes),
        (id: NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, value: configuration.headerListBytesMax),
      ], connectionWindowBytes: configuration.connectionWindowBytes)
  }

  var openCallCount: Int { calls.count }

  /// Whether a new call has a chance: not closed, not draining.
  var acceptsCalls: Bool {
    !isFinished && !isDraining && nghttp2_session_check_request_allowed(connection.raw) != 0
  }

  /// Starts a call. If the session takes none, the call's `onEnd` comes with UNAVAILABLE from
  /// the next `tick` or `close`.
  ///
  /// - Parameters:
  ///   - metadata: names are lowered; `-bin` values must be base64 already.
  ///   - timeoutNanoseconds: told to the server, and enforced here by ``tick(now:)``.
  ///   - compresses: gzip the messages sent.
  func startCall(
    path: String, metadata: [HTTPField] = [], timeoutNanoseconds: UInt64? = nil, now: UInt64,
    compresses: Bool = false
  ) -> ClientCall {
    let deadline = timeoutNanoseconds.map { now &+ $0 < now ? .max : now &+ $0 }
    let call = ClientCall(id: 0, path: path, deadline: deadline, session: self)
    call.isCompressing = compresses
    call.queue.isCompressed = compresses
    call.slot = calls.count
    calls.append(call)
    guard acceptsCalls else {
      call.pendingEnd = GRPCStatus(.unavailable, "transport is closing")
      return call
    }
    if calls.count == 1 { noteRead(now: now) }
    submit(
      call,
      RequestHead(
        path: path, metadata: metadata, timeoutNanoseconds: timeoutNanoseconds,
        isCompressing: compresses))
    return call
  }

  private func submit(_ call: ClientCall, _ head: RequestHead) {
    let pointer = Unmanaged.passUnretained(call).toOpaque()
    var provider = nghttp2_data_provider(
      source: nghttp2_data_source(ptr: pointer), read_callback: GRPCClientCallbacks.readData)
    let stream = fields(of: head).withFields {
      nghttp2_submit_request(
        connection.raw, nil, $0.baseAddress, $0.count, &provider, pointer)
    }
    if stream > 0 {
      call.id = stream
    } else {
      isDraining = true
      call.pendingEnd = GRPCStatus(.unavailable, "no stream id is left on this connection")
    }
  }

  /// Calls of one connection mostly begin with the same words.
  private func fields(of head: RequestHead) -> PackedFields {
    if let lastFields, lastHead == head { return lastFields }
    let fields = head.packed(configuration)
    (lastHead, lastFields) = (head, fields)
    return fields
  }

  /// Takes bytes from the server and runs the calls' closures that follow from them.
  ///
  /// - Returns: false if the connection is over: flush, close the socket, call ``close()``.
  func receive(_ bytes: UnsafeRawBufferPointer, now: UInt64) -> Bool {
    guard !isFinished else { return false }
    precondition(!isInside, "receive entered from a closure of a call")
    noteRead(now: now)
    isInside = true
    feed(bytes)
    isInside = false
    return !isFinished
  }

  override func announceWritable() {
    guard !writable.isEmpty else { return }
    let due = writable
    writable.removeAll(keepingCapacity: true)
    for call in due where call.phase == .open { call.onWritable?() }
  }

  /// Ends calls past their deadline and drives keepalive.
  ///
  /// - Returns: false if the connection is over, as with ``receive(_:now:)``.
  func tick(now: UInt64) -> Bool {
    let due = calls.filter { call in
      call.pendingEnd != nil || call.deadline.map { $0 <= now } ?? false
    }
    for call in due.sorted(by: { $0.id < $1.id }) where call.phase == .open {
      cancel(
        call, call.pendingEnd ?? GRPCStatus(.deadlineExceeded, "context deadline exceeded"))
    }
    guard !isFinished else { return false }
    if keepalive == nil || calls.isEmpty { noteRead(now: now) }
    switch keepalive?.tick(now: .at(now)) {
    case .sendPing: connection.ping(Self.keepalivePing)
    case .dead: fail("keepalive timeout")
    case .nothing, nil: break
    }
    return !isFinished
  }

  /// The earliest deadline among open calls, for the owner's timer.
  var nextDeadline: UInt64? {
    calls.lazy.compactMap { $0.pendingEnd == nil ? $0.deadline : 0 }.min()
  }

  /// Takes no new calls, and finishes once those open have ended.
  func shutdown() {
    guard !isDraining, !isFinished else { return }
    isDraining = true
    connection.goAway(last: 0, NGHTTP2_NO_ERROR)
  }

  /// Ends everything: open calls end with `status`. Idempotent.
  func close(
    _ status: GRPCStatus = GRPCStatus(.unavailable, "error reading from server: EOF")
  ) {
    guard !isClosed else { return }
    isClosed = true
    let open = calls.sorted { $0.id < $1.id }
    calls = []
    writable = []
    for call in open { report(call, call.pendingEnd ?? status) }
  }
}

// MARK: - Internals

extension GRPCClientSession {
  private func noteRead(now: UInt64) {
    if keepalive == nil {
      keepalive = Keepalive(
        interval: configuration.keepaliveInterval, timeout: configuration.keepaliveTimeout,
        now: .at(now))
    }
    keepalive?.onRead(now: .at(now))
  }

  func onGoAway(code: UInt32, debug: String) {
    isDraining = true
    if endReason.isEmpty, code != UInt32(NGHTTP2_NO_ERROR.rawValue) {
      endReason = "GOAWAY \(code) \(debug)"
    }
  }

  func noteWritable(_ call: ClientCall) {
    writable.append(call)
  }

  /// Ends a call: takes it off the list and tells its owner.
  func end(_ call: ClientCall, _ status: GRPCStatus) {
    guard call.phase == .open else { return }
    let last = calls.count - 1
    precondition(calls[call.slot] === call, "a call's slot is its place")
    if call.slot != last {
      calls[call.slot] = calls[last]
      calls[call.slot].slot = call.slot
    }
    calls.removeLast()
    // nghttp2 keeps the plain pointer while the stream lives.
    if call.id > 0 { nghttp2_session_set_stream_user_data(connection.raw, call.id, nil) }
    report(call, status)
  }

  private func report(_ call: ClientCall, _ status: GRPCStatus) {
    guard call.phase == .open else { return }
    call.phase = .ended
    call.session = nil
    call.queue.removeAll()
    call.inbox.partial = []
    let onEnd = call.onEnd
    call.onHeaders = nil
    call.onMessage = nil
    call.onEnd = nil
    call.onWritable = nil
    onEnd?(status, call.response.fields)
  }
}
