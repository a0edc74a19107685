import ApusActors
import ApusBase
import ApusHTTP
import ApusHTTP1
import ApusObservability
import ApusScheduling
import ApusTLS
import StoreActor

/// One client connection: finds out which protocol it speaks, and joins socket and session.
///
/// Belongs to the server's thread.
final class ClientConnection: GRPCServerDelegate {
  /// The most output that is still sent when a connection closes.
  private static let lastOutputBytesMax = 1 << 20
  /// How long a client may take over the head of a request, or its first bytes once it has begun.
  private static let headTime: Duration = .seconds(30)

  let id: UInt64
  let stream: StreamConnection
  /// The user's name in the client's certificate, if the trusted authority vouches for it and
  /// `--client-cert-auth` asks for it.
  var certificateName: AuthName? {
    didSet { clientNumber = ownName.map { UInt64(truncatingIfNeeded: $0.hashValue) } ?? id }
  }
  /// A certificate without a name, such as a proxy's, may stand for many clients.
  private var ownName: AuthName? { certificateName?.isEmpty == false ? certificateName : nil }
  // Exclusivity checks are off for the marked properties. Each is read or changed in one step.
  /// See ``ClientIdentity/connection(_:)``.
  private(set) var clientNumber: UInt64
  /// The name of an anonymous client in logs and metrics.
  private(set) lazy var clientName =
    ownName.map { "certificate:\($0)" }
    ?? "address:\(OriginPolicy.hostName(stream.peerAddress))"
  private let endpoint: ClientEndpoint
  @exclusivity(unchecked) private var sniffer: ProtocolSniffer? = ProtocolSniffer()
  private(set) var session: GRPCServerSession?
  private var http1: HTTP1Connection?
  let acceptedAt: Instant
  /// The last tick that found a request, or the time of acceptance.
  private var lastUsedAt: Instant
  /// Whether a request has begun since the last tick. Setting this costs less than a timestamp.
  private var hasNewRequest = false
  /// Whether ticks pass it by until it has input or output, or its keepalive is due.
  @exclusivity(unchecked) private var isAsleep = true
  /// Whether it had an open request when it fell asleep, so that `lastUsedAt` is too old.
  private var sleptInUse = false
  private var sniffedBytes = 0
  /// See ``UnnoticedEnds``.
  var hasIgnoredWatchEnd = false
  @exclusivity(unchecked) var account: ConnectionAccount
  @exclusivity(unchecked) var backlog = CallerPresence.Backlog()
  /// The profile of the last call.
  private var client: ClientProfile?
  /// How often output was added since the last flush. If it is above 0, a flush is scheduled.
  private(set) var touchCount = 0
  /// The approximate unsent bytes of large responses.
  var longAnswerBytes = 0
  /// What is framed at once. It grows while the socket takes everything, because frames that wait for
  /// the socket cannot be passed by those of another stream.
  private var writeBytes = Limits.smallResponseBytes
  /// How many of its JSON requests are being decoded on another thread.
  var requestsDecodedAside = 0
  /// When an HTTP/1.1 client has finished sending. It may have gone since.
  private(set) var halfClosedAt: Instant?
  private var isClosed = false
  /// The connection has drained after a GOAWAY, but stays open. The client may still be sending,
  /// and closing would then reset the connection and discard unread responses (RFC 9293, 3.6.1).
  private var isLingering = false

  init(id: UInt64, stream: StreamConnection, endpoint: ClientEndpoint, now: Instant) {
    acceptedAt = now
    lastUsedAt = now
    self.id = id
    clientNumber = id
    self.stream = stream
    self.endpoint = endpoint
    account = ConnectionAccount(endpoint.services.pipeline.member.settings.memory)
    stream.readInTurn()
  }

  /// Returns a call's client profile. It is cached, because the calls of a connection nearly always
  /// have the same headers.
  func profile(of call: ServerCall, _ requests: Labelled<Counter>) -> ClientProfile {
    if let client, client.fields == call.fields { return client }
    let new = ClientProfile(call.fields, requests)
    client = new
    return new
  }

  func receive(_ bytes: UnsafeRawBufferPointer, now: Instant) {
    guard !isClosed, !isLingering else { return }
    if isAsleep { wake() }
    guard sniffer == nil else { return sniff(bytes, now: now) }
    backlog.receivedBytes += bytes.count
    if let session {
      if !session.receive(bytes, now: now) { return sessionEnded(session) }
      if session.firstWindowBytes > Limits.callOverheadBytes { setFirstWindow(of: session) }
      // Most requests are answered later, and their responses schedule the flush.
      if session.wantsWrite { touch() }
      serveQueuedReads()
    } else {
      http1?.receive(bytes, now: now)
      touch()
    }
  }

  /// A narrow first window holds no more than a waiting call costs anyway.
  private func setFirstWindow(of session: GRPCServerSession) {
    let (pipeline, narrow) = (endpoint.services.pipeline, Limits.callOverheadBytes)
    let narrows = pipeline.writes.queue.uploads.narrowsWindow(
      of: id, openCalls: session.openCallCount, isNarrow: session.firstWindowBytes == narrow)
    session.setFirstWindow(bytes: narrows ? narrow : pipeline.session.streamWindowBytes)
  }

  private func sniff(_ bytes: UnsafeRawBufferPointer, now: Instant) {
    sniffedBytes += bytes.count
    guard let decision = sniffer?.receive(bytes), decision != .needMore else { return }
    let first = sniffer?.takeBytes() ?? []
    sniffer = nil
    stream.limitUnsent(to: Limits.socketBytesMax)
    switch (decision, endpoint.protocols) {
    case (.http2, _):
      session = GRPCServerSession(endpoint.sessions(of: stream), delegate: self)
      (stream.lowWatermark, stream.highWatermark) = (0, 1)
    case (_, .grpc): return close()
    default: http1 = HTTP1Connection(connection: self, stream: stream)
    }
    first.withUnsafeBytes { receive($0, now: now) }
  }

  /// Handles a client's half-close. Only HTTP/1.1 clients still expect responses after it, so an
  /// HTTP/2 connection is closed, as in Go's servers.
  func receivedEnd(now: Instant) {
    guard let http1 else { return close() }
    halfClosedAt = now
    http1.receivedEnd()
    touch()
  }

  /// The socket takes bytes again.
  func becameWritable() {
    http1?.becameWritable()
    touch()
  }

  func touch() {
    touchCount += 1
    guard touchCount == 1 else { return }
    endpoint.connections.touched(self)
    if isAsleep { wake() }
  }

  @inline(never)
  private func wake() {
    isAsleep = false
    endpoint.connections.schedule(self, at: .zero)
  }

  /// Writes the output of this event loop iteration, normally with one system call.
  func flush() {
    touchCount = 0
    guard !isClosed else { return }
    defer {
      countUnread()
      serveQueuedReads()
    }
    if let session {
      session.compressSlice()
      var left = Limits.outputBytesPerTurn
      while session.wantsWrite, stream.queuedBytes == 0 {
        guard left > 0 else { return goOnLater() }
        let count = send(from: session, limitBytes: min(left, writeBytes))
        if count == 0 { break }
        writeBytes = stream.queuedBytes > 0 ? Limits.smallResponseBytes : max(writeBytes, 2 * count)
        left -= count
        longAnswerBytes = max(0, longAnswerBytes - count)
      }
      if session.isFinished { return sessionEnded(session) }
      if session.isCompressing { goOnLater() }
    } else {
      http1?.flush()
    }
  }

  func countUnread() {
    let unframed = session?.queuedBytes ?? http1?.output.count ?? 0
    account.setUnread(bytes: isClosed ? 0 : unframed + stream.queuedBytes)
  }

  /// Admits queued reads, because finished streams may have freed part of the in-flight limit.
  private func serveQueuedReads() {
    guard account.queuedBytes > 0 else { return }
    let services = endpoint.services
    services.pipeline.admission.dequeueReads(of: self, now: services.pipeline.member.now) {
      services.serve($0, $1)
    }
  }

  /// Schedules the remaining output. Only connections with large responses queue in the backlog.
  /// Watch events skip it, because a watcher that falls behind needs a more expensive history scan.
  private func goOnLater() {
    guard longAnswerBytes > 0, touchCount == 0 else { return touch() }
    touchCount = 1
    endpoint.connections.backlogged(self)
  }

  /// Hands what the session has to the socket; returns how many bytes.
  private func send(from session: GRPCServerSession, limitBytes: Int) -> Int {
    endpoint.withOutputBuffer { output in
      session.appendOutput(to: &output, limitBytes: limitBytes)
      if !output.isEmpty { output.withUnsafeBytes { stream.write($0) } }
      return output.count
    }
  }

  /// Asks the client to go elsewhere; running calls may finish.
  func shutdown(now: Instant) {
    guard let session else {
      if let http1 { return http1.shutdown() }
      return close()
    }
    session.shutdown(now: now)
    touch()
  }

  private func sessionEnded(_ session: GRPCServerSession) {
    guard session.isDrained else { return finishAfterOutput() }
    guard !isLingering else { return }
    isLingering = true
    stream.shutdown()
  }

  /// Time-driven work, about once a second unless the connection is asleep. May close the connection.
  func tick(now: Instant) {
    guard !isClosed else { return }
    if idleSince == nil { lastUsedAt = now }
    let wasBusy = hasNewRequest
    (hasNewRequest, sleptInUse, isAsleep) = (false, false, false)
    countUnread()
    let isRefusing = stream.queuedBytes > 0 || session?.awaitsWindow == true
    account.observe(delivered: stream.deliveredBytes, isRefusing: isRefusing, now: now)
    if let session {
      if isLingering || !session.tick(now: now) { close() }
      endpoint.services.pipeline.admission.pruneReads(of: self, now: now)
      setFirstWindow(of: session)
      if session.wantsWrite || session.isFinished || !isQuiet { touch() }
    } else if let since = owingSince, now - since > Self.headTime {
      close()
    }
    guard !isClosed else { return }
    isAsleep = !wasBusy && touchCount == 0 && isQuiet
    sleptInUse = isAsleep && idleSince == nil
    endpoint.connections.schedule(self, at: isAsleep ? session?.dueAt ?? .never : now)
  }

  /// Whether it has nothing that a tick would have to watch or to undo.
  private var isQuiet: Bool {
    guard account.unreadBytes == 0, account.queuedReads == 0, owingSince == nil else {
      return false
    }
    return session.map { $0.firstWindowBytes > Limits.callOverheadBytes } ?? true
  }

  /// When an incomplete preface or request head began to arrive. Nil if there is none.
  private var owingSince: Instant? {
    sniffer != nil ? (sniffedBytes > 0 ? acceptedAt : nil) : http1?.owingSince
  }

  /// Since when the connection has had no request; nil while it is in use.
  var idleSince: Instant? {
    let isIdle = session.map { $0.openCallCount == 0 } ?? http1?.isExpendable ?? true
    return isIdle && !hasNewRequest && !sleptInUse ? lastUsedAt : nil
  }

  /// Sends what is queued, then closes.
  func finishAfterOutput() {
    guard !isClosed else { return }
    if let session { _ = send(from: session, limitBytes: Self.lastOutputBytesMax) }
    end()
    stream.closeWhenFlushed()
  }

  func close() {
    guard !isClosed else { return }
    end()
    stream.close()
  }

  private func end() {
    isClosed = true
    session?.close()
    http1?.close()
    countUnread()
    serveQueuedReads()
    endpoint.connections.closed(self)
  }

  // MARK: - gRPC

  func callStarted(_ call: ServerCall) {
    hasNewRequest = true
    guard endpoint.protocols.servesGRPC else {
      return call.finish(APIMethod.unknown(path: call.path))
    }
    endpoint.services.started(call, on: self)
  }

  func call(_ call: ServerCall, received message: UnsafeRawBufferPointer) {
    endpoint.services.received(call, message)
  }

  func call(_ rpc: ServerCall, announced byteCount: Int) {
    guard let call = rpc.userData as? Call else { return }
    // Only requests that carry values wait for memory. Keepalives and reads must not wait behind them.
    guard call.method == .put || call.method == .txn, !call.hasRequest else {
      return rpc.widenWindow()
    }
    call.pipeline.writes.queue.announced(call, bytes: byteCount)
  }

  func callHalfClosed(_ call: ServerCall) { endpoint.services.clientFinished(call) }

  func callCancelled(_ call: ServerCall) {
    if let request = call.userData as? HTTP2Request { return request.exchange.gone() }
    endpoint.services.cancelled(call)
  }

  func callWritable(_ call: ServerCall) {
    if let request = call.userData as? HTTP2Request { return request.exchange.becameWritable() }
    endpoint.services.becameWritable(call)
  }

  // MARK: - HTTP

  func httpRequest(_ request: ServerCall, method: String) {
    let box = HTTP2Request(request, method: method, connection: self)
    request.userData = box
    begin(box.exchange)
  }

  func httpRequest(_ request: ServerCall, received bytes: UnsafeRawBufferPointer) {
    (request.userData as? HTTP2Request)?.exchange.received(bytes)
  }

  func httpRequestEnded(_ request: ServerCall) {
    (request.userData as? HTTP2Request)?.exchange.ended()
  }

  /// Whether the connection uses TLS.
  var isSecure: Bool { stream.filter != nil }

  /// A request has arrived.
  func begin(_ exchange: HTTPExchange) {
    hasNewRequest = true
    exchange.commonHeaders = commonHeaders(exchange.headers)
    if endpoint.protocols == .metrics {
      endpoint.http.serveMetrics(exchange)
    } else {
      endpoint.http.serve(exchange)
    }
  }

  /// Whether a WebSocket handshake is answered as one. Otherwise it is routed like any other
  /// request, so a foreign origin gets its refusal as an HTTP status.
  func acceptsWebSocket(_ head: HTTP1RequestHead) -> Bool {
    endpoint.protocols != .metrics && endpoint.services.pipeline.member.settings.http.servesGateway
      && head.path.hasPrefix("/v3/") && !originPolicy.refuses(head.headers)
  }

  /// The CORS headers, which tell a browser whether the requesting page may read the response.
  func commonHeaders(_ headers: HTTP1Headers) -> [HTTPField] {
    guard endpoint.protocols != .metrics, let origin = originPolicy.allowedOrigin(headers) else {
      return []
    }
    return [
      HTTPField("Access-Control-Allow-Headers", "accept, content-type, authorization"),
      HTTPField("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
      HTTPField("Access-Control-Allow-Origin", origin),
    ]
  }

  private var originPolicy: OriginPolicy {
    endpoint.services.pipeline.member.settings.http.originPolicy(isSecure: isSecure)
  }
}
