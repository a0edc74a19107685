import ApusActors
import ApusBase
import ApusHTTP
import ApusScheduling
import EtcdClient

/// The HTTP/2 connection of one client, and its link to the members. Loop thread only, which its
/// stream checks; hence the unchecked conformance.
///
/// Calls that wait for a member or for memory are taken up in ``flush()``, where neither session is
/// in the middle of a callback.
final class ProxyConnection: GRPCServerDelegate, @unchecked Sendable {
  let proxy: Proxy
  private(set) lazy var link = RelayLink(proxy.client) { [weak self] in self?.touch() }
  private lazy var session = GRPCServerSession(proxy.sessions, delegate: self)
  /// This connection's parts of ``ProxyMemory``.
  let responses: Budget
  let windows: Budget
  var jsonRequestCount = 0
  private var unread: Permit
  /// When the client last kept up, and what it has been sent since.
  private var progress = (at: Instant.now, bytes: 0)
  private let stream: StreamConnection
  private let servesCalls: Bool
  /// Calls without a connection to a member, in their order.
  private var waiting: [RelayedCall] = []
  /// Large writes that may not be sent in full yet, and the bytes of those that may.
  private var uploads = FirstInFirstOut<(call: RelayedCall, bytes: Int)>()
  private var uploadBytes = 0
  /// The calls of a connection nearly always have the same metadata.
  private var lastMetadata: (received: HeaderFields?, relayed: [HTTPField]) = (nil, [])
  private var isFlushScheduled = false
  private var isAbandoned = false
  private var isClosed = false

  init(_ stream: StreamConnection, proxy: Proxy, servesCalls: Bool) {
    self.stream = stream
    self.proxy = proxy
    self.servesCalls = servesCalls
    responses = Budget(within: proxy.memory.responses)
    windows = Budget(limit: ProxyLimits.connectionUnreadBytes, within: proxy.memory.windows)
    unread = Permit(of: responses)
    // Frames that wait for the socket cannot be passed by those of another stream.
    stream.limitUnsent(to: Limits.socketBytesMax)
    (stream.lowWatermark, stream.highWatermark) = (0, 1)
    stream.onWritable = touch
    stream.onClose = close
    proxy.opened(self)
  }

  func receive(_ bytes: UnsafeRawBufferPointer) {
    guard !isClosed else { return }
    _ = session.receive(bytes, now: .now)
    touch()
  }

  func tick(now: Instant) {
    for call in waiting { call.expire(now: now) }
    waiting.removeAll(where: \.isOver)
    guard session.tick(now: now) || session.isDrained else { return close() }
    if unread.bytes == 0 || progress.bytes >= ProxyLimits.stall.bytes { progress = (now, 0) }
    if session.wantsWrite || unread.bytes > 0 { touch() }
  }

  var clientAddress: String { stream.peerAddress }

  func hasStalled(now: Instant) -> Bool { now - progress.at > ProxyLimits.stall.time }

  /// Closes the connection, and discards what the client has not read.
  func drop() {
    close()
    stream.close()
  }

  /// Asks the client to go elsewhere. Open calls may finish.
  func shutdown() {
    session.shutdown(now: .now)
    touch()
  }

  /// Closes the connection as soon as that is safe.
  func abandon() {
    isAbandoned = true
    touch()
  }

  func close() {
    guard !exchange(&isClosed, with: true) else { return }
    session.close()
    link.close()
    unread.resize(to: 0)
    (waiting, uploads) = ([], FirstInFirstOut())
    proxy.closed(self)
    stream.closeWhenFlushed()
  }

  // MARK: Output

  /// Schedules one flush for all that happens in this turn of the loop.
  func touch() {
    guard !exchange(&isFlushScheduled, with: true) else { return }
    proxy.loop.execute { self.flush() }
  }

  func countUnread() { unread.resize(to: session.queuedBytes + stream.queuedBytes) }

  private func flush() {
    isFlushScheduled = false
    if isAbandoned { close() }
    guard !isClosed else { return }
    startWaiting()
    admitUploads()
    session.compressSlice()
    if session.isCompressing { touch() }
    if stream.isWritable, session.wantsWrite {
      // The last write stays in memory for as long as the client does not read.
      let output = session.takeOutput(
        limitBytes: windows.used > 0 ? Limits.outputBytesPerTurn : ProxyLimits.streamUnreadBytes)
      progress.bytes += output.count
      stream.write(output)
      if stream.isWritable, session.wantsWrite { touch() }
    }
    countUnread()
    proxy.memory.admitWaiting()
    link.holdsResponses =
      session.queuedBytes > (proxy.memory.isShort ? 0 : ProxyLimits.connectionUnreadBytes)
    guard session.isFinished else { return }
    // A client that has drained closes the connection itself. Doing it here, while the client still
    // sends, would reset the connection and discard the last responses.
    if session.isDrained { stream.shutdown() } else { close() }
  }

  // MARK: For calls

  /// The metadata of a call, without what describes the client's own connection.
  func metadata(of call: ServerCall) -> [HTTPField] {
    if call.fields != lastMetadata.received {
      let relayed = call.fields.all.filter {
        ![":authority", "host", "content-length", "user-agent"].contains($0.name)
      }
      // Apus then takes no name in the proxy's certificate for a user, not even a URI or a host.
      lastMetadata = (call.fields, relayed + [HTTPField("apus-relayed", "true")])
    }
    return lastMetadata.relayed
  }

  /// Starts a call once a member can take it.
  func postpone(_ call: RelayedCall) {
    call.rpc.pauseReceiving()
    waiting.append(call)
    touch()
  }

  func ended(_ call: RelayedCall) {
    uploadBytes -= call.uploadBytes
    touch()
  }

  private func startWaiting() {
    var started = 0
    while started < waiting.count, waiting[started].start() { started += 1 }
    waiting.removeFirst(started)
  }

  /// One upload may always proceed, so that no client waits for another.
  private func admitUploads() {
    while let (call, bytes) = uploads.first {
      if !call.isOver {
        let memory = proxy.memory.requests
        let hasRoom =
          uploadBytes + bytes <= ProxyLimits.uploadBytes
          && memory.used < memory.limit / 4
        guard uploadBytes == 0 || hasRoom else { return }
        call.uploadBytes = bytes
        uploadBytes += bytes
        call.rpc.widenWindow()
      }
      _ = uploads.popFirst()
    }
  }

  // MARK: The client's side

  private func relayed(_ rpc: ServerCall) -> RelayedCall? { rpc.userData as? RelayedCall }

  private func json(_ rpc: ServerCall) -> JSONRequest? { rpc.userData as? JSONRequest }

  func callStarted(_ rpc: ServerCall) {
    guard servesCalls else {
      let advice = proxy.servesOnlyMetrics ? ProxySecurity.namedAdvice : "use --listen-addr"
      return rpc.finish(
        GRPCStatus(.unimplemented, "apus: this port serves only metrics; \(advice)"))
    }
    let call = RelayedCall(rpc, on: self)
    if let refusal = proxy.namespace?.refusal(of: call.method, path: rpc.path) {
      return call.finish(refusal)
    }
    if !waiting.isEmpty || !call.start() { postpone(call) }
  }

  func call(_ rpc: ServerCall, announced byteCount: Int) {
    // Other calls may last, and would then hold up the uploads behind them.
    guard let call = relayed(rpc), call.method == .put || call.method == .txn else {
      return rpc.widenWindow()
    }
    uploads.append((call, byteCount))
  }

  func call(_ rpc: ServerCall, received message: UnsafeRawBufferPointer) {
    relayed(rpc)?.clientSent(message)
  }

  func callHalfClosed(_ rpc: ServerCall) { relayed(rpc)?.clientFinished() }

  func callCancelled(_ rpc: ServerCall) {
    relayed(rpc)?.finish(GRPCStatus(.cancelled))
    json(rpc)?.end()
  }

  func callWritable(_ rpc: ServerCall) {
    relayed(rpc)?.clientHasRead()
    json(rpc)?.clientHasRead()
  }

  func httpRequest(_ request: ServerCall, method: String) {
    let path = String(request.path.prefix { $0 != "?" })
    let respond = { [weak self] (page: Page) in
      request.respond(
        status: page.status, headers: page.headers, body: method == "HEAD" ? [] : page.body)
      self?.touch()
    }
    if session.queuedBytes > ProxyLimits.connectionUnreadBytes
      || jsonRequestCount >= ProxyLimits.jsonRequestsMax
    {
      respond(Page(429, "apus: read the earlier responses of this connection first"))
    } else if servesCalls, HTTPTunnels.covers(path) {
      JSONRequest(request, on: self, respond: respond).start(method: method)
    } else {
      proxy.pages.serve(path, respond: respond)
    }
  }

  func httpRequest(_ request: ServerCall, received bytes: UnsafeRawBufferPointer) {
    json(request)?.clientSent(bytes)
  }

  func httpRequestEnded(_ request: ServerCall) { json(request)?.clientFinished() }
}
