public import ApusBase
import ApusScheduling
import CApusNGHTTP2

/// The server side of one HTTP/2 connection that carries gRPC. Bytes in, bytes out.
///
/// Used by one thread. The owner passes what the socket gave to ``receive(_:now:)``, and once
/// per loop turn calls ``compressSlice()`` and, while its socket accepts data, writes out ``appendOutput(to:limitBytes:)``.
public final class GRPCServerSession: HTTP2Session {
  let context: GRPCServerContext

  // Unchecked exclusivity: see ``HTTP2Session``.
  /// Held until ``close()``.
  private(set) var delegate: (any GRPCServerDelegate)?
  /// Calls whose stream is open. Removal reorders them.
  @exclusivity(unchecked) private var calls: [ServerCall] = []
  /// The sum of the open calls' weights. See ``ServerCall/weigh(_:)``.
  public var weightOfCalls: Int { totals.weight }
  /// The bytes of all calls' responses that wait for the peer.
  public var queuedBytes: Int { totals.queuedBytes }
  @exclusivity(unchecked) var totals = (weight: 0, queuedBytes: 0)
  /// What the client may send on a stream before the owner has widened its window.
  public var firstWindowBytes: Int { announcedWindowBytes }
  @exclusivity(unchecked) private var announcedWindowBytes: Int
  private(set) var now = Instant.zero
  /// The header block of which a part has arrived, from one ``receive(_:now:)`` to the next.
  @exclusivity(unchecked) private var incompleteHeaders: IncomingHeaders?
  @exclusivity(unchecked) private var headerBlocks: HeaderBlockReader
  /// The header block that is being read is too large for its request.
  private var isBlockTooLarge = false
  /// Accounts for ``headerBlocks``.
  @exclusivity(unchecked) private var headerPermit: Permit
  var emptyFrames = 0
  private var lastRoute = 0
  @exclusivity(unchecked) private var pingPolicy: PingPolicy
  @exclusivity(unchecked) private var resets: TokenBucket
  private var refusals: TokenBucket
  @exclusivity(unchecked) private var keepalive: Keepalive?
  @exclusivity(unchecked) private var writable: [ServerCall] = []
  @exclusivity(unchecked) var compressing = FirstInFirstOut<ServerCall>()
  /// Plain HTTP streams that were answered before their request ended, and when to reset them. The
  /// reset is delayed, because clients such as curl would otherwise miss the response. The next tick
  /// sets the time, because `now` may be old.
  private var unread: [(stream: Int32, until: Instant?)] = []
  private var drain = Drain.none
  private var isTerminating = false

  private enum Drain { case none, noticed(until: Instant), announced }
  private static let unreadTimeMax: Duration = .seconds(5)
  private static let drainPing: [UInt8] = Array("draining".utf8)
  private static let keepalivePing: [UInt8] = Array("areyouup".utf8)

  /// A session that shares nothing with others.
  public convenience init(
    configuration: GRPCServerConfiguration, delegate: any GRPCServerDelegate
  ) {
    self.init(GRPCServerContext(configuration), delegate: delegate)
  }

  public init(_ context: GRPCServerContext, delegate: any GRPCServerDelegate) {
    let configuration = context.configuration
    self.context = context
    self.delegate = delegate
    announcedWindowBytes = configuration.streamWindowBytes
    headerPermit = Permit(of: configuration.receiveBudget)
    pingPolicy = PingPolicy(intervalMin: configuration.pingIntervalMin)
    resets = TokenBucket(
      burst: configuration.streamResetsBurst, perSecond: configuration.streamResetsPerSecond)
    refusals = TokenBucket(
      burst: configuration.streamRefusalsBurst, perSecond: configuration.streamResetsPerSecond)
    headerBlocks = HeaderBlockReader(fieldsBytesMax: configuration.headerListBytesMax)
    super.init(HTTP2Connection(role: .server, configure: GRPCServerCallbacks.install))
    nghttp2_session_set_user_data(connection.raw, Unmanaged.passUnretained(self).toOpaque())
    var settings = [
      (id: NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, value: configuration.streamWindowBytes),
      (id: NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, value: configuration.headerListBytesMax),
      (id: apus_settings_no_priority_tree, value: 1),
    ]
    if let streams = configuration.concurrentStreamsMax {
      settings.append((id: NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, value: streams))
    }
    connection.open(
      settings: settings, connectionWindowBytes: configuration.connectionWindowBytes)
  }

  /// Whether responses wait for the peer's flow control windows, and for nothing else.
  public var awaitsWindow: Bool { queuedBytes > 0 && !wantsWrite && !isCompressing }

  /// The number of requests that are open, plain HTTP ones included.
  public var openCallCount: Int { calls.count }

  /// Changes the first window of new and open streams (RFC 9113, 6.9.2).
  public func setFirstWindow(bytes: Int) {
    guard bytes != firstWindowBytes else { return }
    announcedWindowBytes = bytes
    var entry = nghttp2_settings_entry(
      settings_id: Int32(NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE.rawValue), value: UInt32(bytes))
    nghttp2_submit_settings(connection.raw, UInt8(NGHTTP2_FLAG_NONE.rawValue), &entry, 1)
  }

  /// Takes bytes from the peer and makes the delegate's calls that follow from them.
  ///
  /// - Returns: false if the connection is over: write out what ``appendOutput(to:limitBytes:)``
  ///   still has, then close the socket and call ``close()``.
  public func receive(_ bytes: UnsafeRawBufferPointer, now: Instant) -> Bool {
    guard !isFinished, !isTerminating else { return false }
    precondition(!isInside, "receive entered from a delegate call")
    self.now = now
    noteRead()
    isInside = true
    if incompleteHeaders != nil { context.resume(&incompleteHeaders) }
    var at = 0
    while !hasFailed, !isClosed, let part = headerBlocks.next(in: bytes, at: &at) {
      switch part {
      case .bytes(let range): feed(UnsafeRawBufferPointer(rebasing: bytes[range]))
      case .frames(let frames, let isTooLarge):
        isBlockTooLarge = isTooLarge
        frames.withUnsafeBytes { feed($0) }
        isBlockTooLarge = false
      case .violation(let text): terminate(debug: text)
      }
      if isTerminating { break }
    }
    if headerBlocks.heldBytes != headerPermit.bytes { noteHeldHeaders() }
    if context.incoming.isIncomplete { incompleteHeaders = context.suspend() }
    isInside = false
    return !isFinished && !isTerminating
  }

  private func noteHeldHeaders() {
    let bytes = isClosed ? 0 : headerBlocks.heldBytes
    if !headerPermit.tryResize(to: bytes) { terminate(debug: "too_much_metadata") }
  }

  /// Updates ``queuedBytes`` after a call's queue has changed.
  func recount(_ call: ServerCall) {
    let bytes = call.queuedBytes
    totals.queuedBytes += bytes - call.countedBytes
    call.countedBytes = bytes
  }

  public override func appendOutput(to target: inout [UInt8], limitBytes: Int = 1 << 20) {
    super.appendOutput(to: &target, limitBytes: limitBytes)
    if isTerminating { hasFailed = true }
  }

  override func announceWritable() {
    guard !writable.isEmpty else { return }
    let due = writable
    writable.removeAll(keepingCapacity: true)
    for call in due where call.phase == .open && call.session != nil {
      delegate?.callWritable(call)
    }
  }

  /// Whether ``shutdown(now:)`` has issued its final GOAWAY, which identifies the unprocessed
  /// calls.
  public var isDrained: Bool {
    if case .announced = drain { !hasFailed && !isTerminating } else { false }
  }

  /// When ``tick(now:)`` has work, unless there is input or output before.
  public var dueAt: Instant {
    guard case .none = drain, unread.isEmpty, let keepalive else { return now }
    return keepalive.dueAt
  }

  /// Time-driven work: keepalive and the second step of a shutdown. Once a second is enough.
  ///
  /// - Returns: false if the connection is over, as with ``receive(_:now:)``.
  public func tick(now: Instant) -> Bool {
    guard !isFinished else { return false }
    self.now = now
    if case .noticed(let until) = drain, now >= until { announceDrain() }
    endUnread()
    if keepalive == nil { noteRead() }
    switch keepalive?.tick(now: now) {
    case .sendPing: connection.ping(Self.keepalivePing)
    case .dead: fail("keepalive timeout")
    case .nothing, nil: break
    }
    return !isFinished
  }

  /// Begins a graceful end: the peer is told to start no more calls, those open go on.
  /// ``isFinished`` turns true after the last one.
  public func shutdown(now: Instant) {
    guard case .none = drain, !isFinished else { return }
    self.now = now
    // Two steps, so that calls which crossed the first GOAWAY on their way are still served.
    drain = .noticed(until: now + context.configuration.drainNoticeTime)
    nghttp2_submit_shutdown_notice(connection.raw)
    connection.ping(Self.drainPing)
  }

  /// Ends everything: unfinished calls are cancelled, the delegate is let go. Idempotent.
  public func close() {
    guard !isClosed else { return }
    isClosed = true
    let open = calls.sorted { $0.id < $1.id }
    calls = []
    writable = []
    compressing = FirstInFirstOut()
    for call in open { detach(call) }
    if headerPermit.bytes > 0 { noteHeldHeaders() }
    delegate = nil
  }
}

// MARK: - Connection events

extension GRPCServerSession {
  private func noteRead() {
    if keepalive == nil {
      keepalive = Keepalive(
        interval: context.configuration.keepaliveInterval,
        timeout: context.configuration.keepaliveTimeout,
        now: now)
    }
    keepalive?.onRead(now: now)
  }

  private func announceDrain() {
    drain = .announced
    connection.goAway(
      last: nghttp2_session_get_last_proc_stream_id(connection.raw), NGHTTP2_NO_ERROR)
  }

  /// Ends the connection for a peer that misbehaves: GOAWAY, then nothing more is read.
  func terminate(debug: String) {
    guard !isTerminating else { return }
    isTerminating = true
    endReason = debug
    connection.goAway(
      last: nghttp2_session_get_last_proc_stream_id(connection.raw), NGHTTP2_ENHANCE_YOUR_CALM,
      debug: debug)
  }

  func onPing(isAck: Bool, opaque: [UInt8]) {
    if isAck {
      if case .noticed = drain, opaque == Self.drainPing { announceDrain() }
    } else if context.configuration.enforcesPingPolicy,
      !pingPolicy.onPing(now: now, hasOpenCalls: !calls.isEmpty)
    {
      terminate(debug: "too_many_pings")
    }
  }

  /// nghttp2 refills a window when half of it is consumed, and checks that only when it is told of
  /// consumed bytes. A stream whose window has just become negative would wait for ever.
  func onSettingsAcknowledged() {
    for call in calls { nghttp2_session_consume_stream(connection.raw, call.id, 0) }
  }

  func onReset(_ call: ServerCall?) {
    if call?.phase == .open { _ = resets.take(now: now) }
  }

  func onEmptyData() {
    emptyFrames += 1
    if emptyFrames > 1000 { terminate(debug: "too_many_empty_frames") }
  }

  func onFrameSent(stream: Int32, endsStream: Bool) {
    pingPolicy.onWrite()
    // A client that has not half-closed must not keep the stream half open for ever.
    guard endsStream, nghttp2_session_get_stream_remote_close(connection.raw, stream) == 0 else {
      return
    }
    if isPlainRequest(stream) {
      unread.append((stream, nil))
    } else {
      connection.reset(stream, NGHTTP2_NO_ERROR)
    }
  }

  private func isPlainRequest(_ stream: Int32) -> Bool {
    nghttp2_session_get_stream_user_data(connection.raw, stream).map {
      Unmanaged<ServerCall>.fromOpaque($0).takeUnretainedValue().kind == .http
    } ?? false
  }

  /// Resets streams whose clients were answered long ago and still send.
  private func endUnread() {
    unread = unread.map { ($0.stream, $0.until ?? now + Self.unreadTimeMax) }
    while let first = unread.first, first.until ?? .never <= now {
      unread.removeFirst()
      connection.reset(first.stream, NGHTTP2_NO_ERROR)
    }
  }

  func noteWritable(_ call: ServerCall) {
    writable.append(call)
  }
}

// MARK: - Streams

extension GRPCServerSession {
  /// A request's header block is complete.
  func onRequest(stream: Int32) {
    context.incoming.end()
    if context.incoming.isTooLarge || isBlockTooLarge {
      refuseLargeHeaders(stream)
    } else if context.incoming.isMalformed {
      connection.reset(stream, NGHTTP2_PROTOCOL_ERROR)
    } else if calls.count >= context.configuration.openStreamsMax {
      connection.reset(stream, NGHTTP2_REFUSED_STREAM)
    } else if resets.isEmpty(now: now) {
      connection.reset(stream, NGHTTP2_REFUSED_STREAM)
      if !refusals.take(now: now) { terminate(debug: "too_many_refused_streams") }
    } else if !context.incoming.isGRPC, context.configuration.acceptsHTTP {
      context.incoming.keepTimeout()
      open(stream: stream, kind: .http, deadline: nil, encoding: .identity)
    } else {
      onGRPCRequest(stream: stream)
    }
  }

  private func refuseLargeHeaders(_ stream: Int32) {
    guard context.incoming.isGRPC else {
      return connection.reset(stream, NGHTTP2_ENHANCE_YOUR_CALM)
    }
    let limit = context.configuration.headerListBytesMax
    refuse(
      stream, httpStatus: 200,
      GRPCStatus(.resourceExhausted, "apus: the request metadata exceeds \(limit) bytes"))
  }

  private func onGRPCRequest(stream: Int32) {
    guard context.incoming.isGRPC else {
      let type = String(decoding: context.incoming.contentType, as: UTF8.self)
      return refuse(
        stream, httpStatus: 415,
        GRPCStatus(.invalidArgument, "invalid gRPC request content-type \"\(type)\""))
    }
    var deadline: Instant?
    switch context.incoming.timeout {
    case .none: break
    case .nanoseconds(let timeout): deadline = now + .nanoseconds(timeout)
    case .malformed(let text):
      return refuse(
        stream, httpStatus: 400, GRPCStatus(.internal, "malformed grpc-timeout: \"\(text)\""))
    }
    guard context.incoming.isPOST else {
      let method = String(decoding: context.incoming.method, as: UTF8.self)
      return refuse(
        stream, httpStatus: 405,
        GRPCStatus(
          .internal, "Received a HEADERS frame with :method \"\(method)\" which should be POST"))
    }
    switch context.incoming.encoding {
    case .known(let encoding):
      open(stream: stream, kind: .grpc, deadline: deadline, encoding: encoding)
    case .unknown(let name):
      refuse(
        stream, httpStatus: 200,
        GRPCStatus(
          .unimplemented, "grpc: Decompressor is not installed for grpc-encoding \"\(name)\""))
    }
  }

  private func open(
    stream: Int32, kind: ServerCall.Kind, deadline: Instant?, encoding: MessageEncoding
  ) {
    let route = findRoute()
    let call = ServerCall(
      id: stream, kind: kind,
      path: route >= 0
        ? context.configuration.routes[route]
        : String(decoding: context.incoming.path, as: UTF8.self),
      route: route, deadline: deadline, fields: context.incoming.fields, encoding: encoding,
      session: self)
    call.slot = calls.count
    calls.append(call)
    nghttp2_session_set_stream_user_data(
      connection.raw, stream, Unmanaged.passUnretained(call).toOpaque())
    call.wasAnnounced = true
    switch kind {
    case .grpc: delegate?.callStarted(call)
    case .http:
      delegate?.httpRequest(call, method: String(decoding: context.incoming.method, as: UTF8.self))
    }
  }

  private func findRoute() -> Int {
    if context.isRoute(lastRoute) { return lastRoute }
    guard let found = context.findRoute() else { return -1 }
    lastRoute = found
    return found
  }

  /// The stream is closed: nothing more will be read from it or written to it.
  func onStreamClosed(_ call: ServerCall) {
    let last = calls.count - 1
    precondition(calls[call.slot] === call, "a call's slot is its place")
    if call.slot != last {
      calls[call.slot] = calls[last]
      calls[call.slot].slot = call.slot
    }
    calls.removeLast()
    detach(call)
  }

  private func detach(_ call: ServerCall) {
    call.session = nil
    totals.weight -= call.weight
    call.dropAnswers()
    recount(call)
    call.dropPartialMessage()
    guard call.phase == .open else { return }
    call.phase = .finished
    call.isCancelled = true
    if call.wasAnnounced { delegate?.callCancelled(call) }
  }
}
