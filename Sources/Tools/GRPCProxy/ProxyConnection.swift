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
  private let stream: StreamConnection
  private let servesCalls: Bool
  /// Calls without a connection to a member, in their order.
  private var waiting: [RelayedCall] = []
  /// Large writes that may not be sent in full yet, and the bytes of those that may.
  private var uploads = FirstInFirstOut<(call: RelayedCall, bytes: Int)>()
  private var uploadBytes = 0
  /// The calls of a connection nearly always have the same metadata.
  private var lastMetadata: (received: HeaderFields, relayed: [HTTPField]) = (HeaderFields(), [])
  private var isFlushScheduled = false
  private var isAbandoned = false
  private var isClosed = false

  init(_ stream: StreamConnection, proxy: Proxy, servesCalls: Bool) {
    self.stream = stream
    self.proxy = proxy
    self.servesCalls = servesCalls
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
    if session.wantsWrite { touch() }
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

  private func flush() {
    isFlushScheduled = false
    if isAbandoned { close() }
    guard !isClosed else { return }
    startWaiting()
    admitUploads()
    session.compressSlice()
    if session.isCompressing { touch() }
    if stream.isWritable, session.wantsWrite {
      stream.write(session.takeOutput(limitBytes: Limits.outputBytesPerTurn))
      if stream.isWritable, session.wantsWrite { touch() }
    }
    link.holdsResponses = session.queuedBytes > ProxyLimits.connectionUnreadBytes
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
      lastMetadata = (call.fields, relayed)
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
        let memory = proxy.sessions.configuration.receiveBudget
        let hasRoom =
          uploadBytes + bytes <= ProxyLimits.uploadBytes
          && memory?.used ?? 0 < ProxyLimits.requestMemoryBytes / 4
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

  func callStarted(_ rpc: ServerCall) {
    guard servesCalls else {
      return rpc.finish(
        GRPCStatus(.unimplemented, "apus: this port serves only metrics; use --listen-addr"))
    }
    let call = RelayedCall(rpc, on: self)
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

  func callCancelled(_ rpc: ServerCall) { relayed(rpc)?.finish(GRPCStatus(.cancelled)) }

  func callWritable(_ rpc: ServerCall) { relayed(rpc)?.clientHasRead() }

  func httpRequest(_ request: ServerCall, method: String) {
    let path = String(request.path.prefix { $0 != "?" })
    let respond = { [weak self] (page: Page) in
      request.respond(
        status: page.status, headers: page.headers, body: method == "HEAD" ? [] : page.body)
      self?.touch()
    }
    if servesCalls, HTTPTunnels.covers(path) {
      respond(Page(505, "apus: the proxy relays the JSON API only over HTTP/1.1"))
    } else if session.queuedBytes > ProxyLimits.connectionUnreadBytes {
      respond(Page(429, "apus: read the earlier responses of this connection first"))
    } else {
      proxy.pages.serve(path, respond: respond)
    }
  }

  func httpRequest(_ request: ServerCall, received bytes: UnsafeRawBufferPointer) {}

  func httpRequestEnded(_ request: ServerCall) {}
}
