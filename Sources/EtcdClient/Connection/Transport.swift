// One connection: a socket and the session on it.

import ApusActors
import ApusBase
package import ApusHTTP

/// A connected stream with a gRPC session. Loop thread only, checked; hence the unchecked
/// conformance. Its stream keeps it alive until the connection is closed.
final class Transport: @unchecked Sendable {
  private static let tickTime: Duration = .seconds(1)

  private let stream: StreamConnection
  private let loop: EventLoop
  private let keepalive: (interval: Duration, timeout: Duration)?
  /// Set for life by the initialiser: a session needs its owner.
  fileprivate var session: CallSession!
  private var calls: [Int: TransportCall] = [:]
  /// Calls whose owners wait until their messages are sent.
  fileprivate var congested: [Int: TransportCall] = [:]
  /// The server has sent its first bytes: this is no dead or foreign listener.
  private(set) var isReady = false
  private var isEnded = false
  private var isFlushScheduled = false
  private var hasAnnouncedDrain = false
  private var ticker: LoopTimer?
  private(set) var lastRead: Instant = .zero
  /// When a call was last given up without a response, or failed as `unavailable`.
  fileprivate(set) var lastUnanswered: Instant = .zero
  /// When the newest call that has received a message was started.
  private(set) var newestAnswered: Instant = .zero
  /// The number of open calls of kind `stream`.
  private(set) var streamCount = 0
  /// When the unanswered ping was sent; nil if there is none.
  private var pinged: Instant?
  /// Called once, when ``isReady`` turns true.
  var onReady: (() -> Void)?
  /// Called once, when the server wants no new calls here; open calls go on.
  var onDraining: (() -> Void)?
  /// Called once, after the calls on it have been ended.
  var onEnd: ((_ reason: String) -> Void)?

  init(
    stream: StreamConnection, endpoint: Endpoint, isSecure: Bool,
    configuration: EtcdClient.Configuration
  ) {
    self.stream = stream
    loop = stream.loop
    // etcd closes connections that ping more often than every 5 s. gRPC's minimum is 10 s
    // (A8-client-side-keepalive.md in grpc/proposal).
    keepalive = configuration.keepaliveInterval.map {
      (max($0, .seconds(10)), configuration.keepaliveTimeout)
    }
    var settings = CallSession.Settings(
      fields: RequestFields(
        authority: endpoint.authority, isSecure: isSecure,
        [HTTPField("user-agent", configuration.userAgent)] + configuration.metadata
          + (configuration.usesGzip ? [HTTPField("grpc-encoding", "gzip")] : [])))
    settings.usesGzip = configuration.usesGzip
    settings.messageBytesMax = configuration.receiveMessageBytesMax
    if let windows = configuration.windowBytes {
      (settings.streamWindowBytes, settings.connectionWindowBytes) = windows
    }
    session = CallSession(settings, owner: self)
    stream.onWritable = { self.flush() }
    stream.startReading(
      onBytes: { self.receive($0) },
      onEnd: { self.end($0.map { "error reading from server: \($0)" }) })
    scheduleFlush()
  }

  var acceptsCalls: Bool {
    loop.preconditionOnLoop()
    return isReady && !isEnded && session.acceptsCalls
  }

  /// Starts a call, which may send messages from now on.
  func startCall(
    _ method: EtcdMethod, kind: TransportCall.Kind, metadata: [HTTPField]
  ) -> TransportCall {
    loop.preconditionOnLoop()
    startTicking()
    let place = session.begin(method, metadata)
    let call = TransportCall(self, place, method, kind)
    calls[place] = call
    if kind == .stream { streamCount += 1 }
    return call
  }

  /// The server's IP address, for a connection over TCP.
  var peerHost: String? {
    let address = stream.peerAddress
    return address.lastIndex(of: ":").map {
      String(address[..<$0].filter { $0 != "[" && $0 != "]" })
    }
  }

  /// See ``CallSession/holdsWindow``.
  func holdWindow(_ holds: Bool) { session.holdsWindow = holds }

  /// The server's limit of concurrent calls on this connection.
  var callsMax: Int { session.streamsMax }

  /// Whether a call other than a health probe has been open since before `moment`.
  func hasCall(startedBefore moment: Instant) -> Bool {
    calls.values.contains { $0.kind != .probe && $0.started < moment }
  }

  /// Ends the calls that can continue at another member, with the status `moved`.
  func moveCalls() {
    for call in calls.values.filter(\.isMovable) {
      if let onMoveWanted = call.onMoveWanted { onMoveWanted() } else { call.move() }
    }
  }

  /// Ends the unbounded calls that have waited for the member since before `moment`, with the status
  /// `moved`. A response that is still arriving, or that waits for its reader, is left alone.
  func endCalls(stuckSince moment: Instant, includingWrites: Bool) {
    for call in calls.values.filter(\.isUnbounded) where includingWrites || call.method.isSafe {
      if call.isAnswered {
        call.lastActive = call.isHeldBack ? Instant.now : max(call.lastActive, lastRead)
      }
      if max(call.started, call.lastActive) < moment { call.move() }
    }
  }

  fileprivate func removeCall(at place: Int) -> TransportCall? {
    let call = calls.removeValue(forKey: place)
    if call?.kind == .stream { streamCount -= 1 }
    if call?.onSent != nil { congested[place] = nil }
    return call
  }

  /// Writes out what the session has at the end of this turn, for all calls at once.
  private func scheduleFlush() {
    guard !isFlushScheduled, !isEnded else { return }
    isFlushScheduled = true
    loop.execute { [self] in
      isFlushScheduled = false
      flush()
    }
  }

  /// Ends the connection and all calls on it.
  func close(_ reason: String) { end(reason) }

  // MARK: Internals

  private func receive(_ bytes: UnsafeRawBufferPointer) {
    guard !isEnded else { return }
    lastRead = Instant.now
    pinged = nil
    let isAlive = session.receive(bytes)
    guard !isEnded else { return }
    if !isReady, isAlive {
      isReady = true
      onReady?()
    }
    if session.isDraining { announceDrain() }
    guard !isAlive else { return }
    // The server may want to know why.
    flush()
    end(session.endReason)
  }

  private func announceDrain() {
    guard !hasAnnouncedDrain else { return }
    hasAnnouncedDrain = true
    onDraining?()
  }

  private func flush() {
    guard !isEnded, stream.isWritable else { return }
    // Asked even if there is nothing left: the session speaks up again only after that.
    repeat {
      var output: [UInt8] = []
      session.appendOutput(to: &output)
      if !output.isEmpty { stream.write(output) }
    } while stream.isWritable && session.wantsWrite
    for (place, call) in congested where call.onSent != nil && call.unsentBytes == 0 {
      congested[place] = nil
      call.onSent.take()?()
    }
  }

  private func end(_ reason: String?) {
    guard !isEnded else { return }
    isEnded = true
    ticker?.cancel()
    ticker = nil
    let text = reason ?? "error reading from server: EOF"
    session.close(text)
    stream.closeWhenFlushed()
    let onEnd = self.onEnd
    onReady = nil
    onDraining = nil
    self.onEnd = nil
    onEnd?(text)
  }

  /// Pings are sent only for the sake of calls, because servers penalize pings on idle connections.
  /// The keepalive interval counts from the last read, however long ago the previous call was.
  private func startTicking() {
    guard keepalive != nil, ticker == nil, !isEnded else { return }
    let timer = LoopTimer(loop: loop) { [weak self] in self?.tick() }
    timer.schedule(
      after: Self.tickTime, every: Self.tickTime)
    ticker = timer
  }

  private func tick() {
    guard let keepalive else { return }
    let now = Instant.now
    if let pinged {
      if now - pinged >= keepalive.timeout { end("keepalive timeout") }
    } else if calls.isEmpty, lastUnanswered <= lastRead {
      ticker?.cancel()
      ticker = nil
    } else if now - lastRead >= keepalive.interval {
      pinged = now
      session.ping()
    }
  }
}

extension Transport: CallSessionOwner {
  func session(received message: UnsafeRawBufferPointer, for call: Int) {
    guard let call = calls[call] else { return }
    call.isAnswered = true
    newestAnswered = max(newestAnswered, call.started)
    call.onMessage?(message)
  }

  func session(receivedPiece piece: UnsafeRawBufferPointer, of byteCount: Int?, for call: Int) {
    calls[call]?.isAnswered = true
    calls[call]?.onPiece?(piece, byteCount)
  }

  func session(ended call: Int, code: Int, message: String) {
    var status = GRPCStatus(StatusCode(rawValue: code) ?? .unknown, message)
    if code != 0 { status.hint = session.calls[call].hint }
    let details = session.calls[call].details
    let call = removeCall(at: call)
    call?.details = details
    call?.hasLostMember = status.code == .unavailable && !acceptsCalls
    if status.code == .unavailable, call?.kind != .probe { lastUnanswered = lastRead }
    call?.end(status)
  }

  func sessionHasOutput() { scheduleFlush() }
}

/// One call on a connection. Loop thread only.
///
/// ``onEnd`` comes once and last, unless the call is cancelled. Methods do nothing after the end.
package final class TransportCall {
  enum Kind {
    case unary
    /// A call that may stay open for a long time.
    case stream
    /// A read of the health monitor.
    case probe
  }

  let method: EtcdMethod
  let kind: Kind
  let started = Instant.now
  /// Whether the call may be ended so that its owner repeats it at a healthier member.
  package var isMovable = false
  /// Leaves that decision to the owner. It is called repeatedly while the member is suspect.
  package var onMoveWanted: (() -> Void)?
  /// Whether the call is relayed without a deadline, so that it could wait for its member for ever.
  package var isUnbounded = false
  /// When its response was last seen to arrive or to be held back. Kept only at a suspect member.
  fileprivate var lastActive = Instant.zero
  /// Whether the call has failed because its member is gone, is leaving, or does not respond.
  package fileprivate(set) var hasLostMember = false
  /// See ``EtcdClientError/details``.
  fileprivate(set) var details: String?
  fileprivate var isAnswered = false
  /// One whole message; its memory is valid only during the call.
  package var onMessage: ((UnsafeRawBufferPointer) -> Void)?
  package var onEnd: ((GRPCStatus) -> Void)?
  fileprivate var onPiece: ((UnsafeRawBufferPointer, Int?) -> Void)?
  fileprivate var onSent: (() -> Void)?
  private var transport: Transport?
  private let place: Int

  fileprivate init(_ transport: Transport, _ place: Int, _ method: EtcdMethod, _ kind: Kind) {
    self.method = method
    self.kind = kind
    self.transport = transport
    self.place = place
  }

  /// Begins the call at the server without waiting for its first message.
  package func sendHeaders() { transport?.session.enqueue(place) }

  /// See ``CallSession/widenWindow(of:by:)``.
  package func widenWindow(by bytes: Int) { transport?.session.widenWindow(of: place, by: bytes) }

  package func send(_ message: [UInt8]) { transport?.session.send(message, on: place) }

  /// The bytes that are kept because the server has not taken all of them yet.
  package var unsentBytes: Int {
    guard let session = transport?.session else { return 0 }
    let count = session.calls[place].body.count
    return session.calls[place].sent < count ? count : 0
  }

  /// Calls `body` once ``unsentBytes`` has fallen to 0, unless the call ends before.
  package func whenSent(_ body: @escaping () -> Void) {
    guard let transport else { return }
    onSent = body
    transport.congested[place] = self
  }

  /// Has large messages delivered as they arrive, in place of ``onMessage``.
  ///
  /// - Parameter body: gets each piece, and with the first one the length of the message.
  package func takePieces(_ body: @escaping (UnsafeRawBufferPointer, Int?) -> Void) {
    onPiece = body
    transport?.session.calls[place].takesPieces = true
  }

  /// Tells the server that no message follows.
  package func halfClose() { transport?.session.halfClose(place) }

  /// Stops messages, and the server once its window is used up.
  package func pause() { transport?.session.pause(place) }

  package func resume() { transport?.session.resume(place) }

  fileprivate var isHeldBack: Bool {
    guard let session = transport?.session else { return false }
    return session.holdsWindow || session.calls[place].isPaused
  }

  package func cancel() {
    guard let transport else { return }
    _ = transport.removeCall(at: place)
    close()
    if !isAnswered { transport.lastUnanswered = Instant.now }
    transport.session.cancel(place)
  }

  /// Ends the call with the status `moved`.
  package func move() {
    let onEnd = self.onEnd
    cancel()
    hasLostMember = true
    onEnd?(.moved)
  }

  fileprivate func end(_ status: GRPCStatus) {
    let onEnd = self.onEnd
    close()
    onEnd?(status)
  }

  private func close() {
    transport = nil
    onMessage = nil
    onEnd = nil
    onPiece = nil
    onMoveWanted = nil
    onSent = nil
  }
}

extension GRPCStatus {
  /// The client has ended an attempt in order to repeat it at another member.
  static let moved = GRPCStatus(.unavailable, "the member is not responding")
}
