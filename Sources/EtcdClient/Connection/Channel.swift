// One connection to an endpoint: connects on demand, and with exponential backoff after failures.

import ApusActors
import ApusBase
import ApusHTTP
import ApusTLS
import Logging

/// A reconnecting connection to one endpoint. Loop thread only, checked; hence the unchecked
/// conformance.
final class Channel: @unchecked Sendable {
  private enum State {
    case idle
    case connecting(Connector)
    /// Connected; the server's first bytes are awaited.
    case handshaking(Transport, LoopTimer)
    case ready(Transport)
    /// The last attempt failed; the timer ends the pause.
    case pausing(LoopTimer)
    case closed
  }

  private static let pauseMin: Duration = .milliseconds(50)
  private static let pauseMax: Duration = .seconds(3)

  let endpoint: Endpoint
  private let loop: EventLoop
  private let configuration: EtcdClient.Configuration
  private let security: TLSDialer?
  private var state = State.idle
  private var failures = 0
  /// Connections that take no new calls but still carry open ones.
  private var draining: [Transport] = []
  /// Why the last attempt or connection failed; nil while all is well.
  private(set) var lastError: String?
  /// Called when the channel has become ready or idle.
  private let onChange: () -> Void

  init(
    endpoint: Endpoint, configuration: EtcdClient.Configuration, loop: EventLoop,
    security: TLSContextSource?,
    onChange: @escaping () -> Void
  ) {
    self.endpoint = endpoint
    self.configuration = configuration
    self.loop = loop
    self.security = security.map {
      TLSDialer(
        source: $0, serverName: configuration.serverName(at: endpoint),
        errorPrefix: "authentication handshake failed: ")
    }
    self.onChange = onChange
  }

  /// The connection for new calls, if there is one now.
  var readyTransport: Transport? {
    guard case .ready(let transport) = state, transport.acceptsCalls else { return nil }
    return transport
  }

  /// The connections that may carry calls, including those that are draining.
  var transports: [Transport] {
    guard case .ready(let transport) = state else { return draining }
    return draining + [transport]
  }

  /// Starts to connect, unless that is under way, done, or pausing after a failure.
  func connectIfIdle(lastKnownIP: String? = nil) {
    loop.preconditionOnLoop()
    guard case .idle = state else { return }
    let connector = Connector.connect(
      to: endpoint.address, lastKnownIP: lastKnownIP,
      timeout: configuration.connectTimeout.timerDelay,
      loop: loop, security: security
    ) { result in
      switch result {
      case .success(let stream): self.shakeHands(stream)
      case .failure(let error): self.pause("connection error: \(error)")
      }
    }
    state = .connecting(connector)
  }

  /// Ends all connections, open calls included.
  func close() {
    loop.preconditionOnLoop()
    let previous = state
    state = .closed
    let open = draining
    draining = []
    switch previous {
    case .idle, .closed: break
    case .connecting(let connector): connector.cancel()
    case .handshaking(let transport, let timer):
      timer.cancel()
      transport.close("the client closed the connection")
    case .ready(let transport): transport.close("the client closed the connection")
    case .pausing(let timer): timer.cancel()
    }
    for transport in open { transport.close("the client closed the connection") }
  }

  // MARK: Transitions

  private func shakeHands(_ stream: StreamConnection) {
    guard case .connecting = state else { return stream.close() }
    let transport = Transport(
      stream: stream, endpoint: endpoint, isSecure: security != nil, configuration: configuration)
    let timer = LoopTimer(loop: loop) { transport.close("handshake: i/o timeout") }
    timer.schedule(after: configuration.connectTimeout.timerDelay)
    state = .handshaking(transport, timer)
    transport.onReady = { [weak transport] in
      if let transport { self.becomeReady(transport) }
    }
    transport.onDraining = { [weak transport] in
      if let transport { self.retire(transport) }
    }
    transport.onEnd = { [weak transport] reason in
      if let transport { self.didEnd(transport, reason) }
    }
  }

  private func becomeReady(_ transport: Transport) {
    guard case .handshaking(_, let timer) = state else { return }
    timer.cancel()
    failures = 0
    lastError = nil
    configuration.logger.debug("connected", metadata: ["endpoint": "\(endpoint)"])
    state = .ready(transport)
    onChange()
  }

  private func retire(_ transport: Transport) {
    guard case .ready(let current) = state, current === transport else { return }
    draining.append(transport)
    state = .idle
    onChange()
  }

  private func didEnd(_ transport: Transport, _ reason: String) {
    if let index = draining.firstIndex(where: { $0 === transport }) {
      draining.remove(at: index)
      return
    }
    switch state {
    case .handshaking(let current, let timer) where current === transport:
      timer.cancel()
      pause(reason)
    case .ready(let current) where current === transport: pause(reason)
    default: break
    }
  }

  private func pause(_ reason: String) {
    lastError = reason
    // Only the first failure of a series is logged at a level that is usually enabled.
    configuration.logger.log(
      level: failures == 0 ? .info : .debug, "connection failed; retrying",
      metadata: ["endpoint": "\(endpoint)", "error": "\(reason)"])
    let base = min(Self.pauseMin * (1 << min(failures, 10)), Self.pauseMax)
    failures += 1
    // Jitter keeps the clients of a restarted member from reconnecting at the same moment
    // (doc/connection-backoff.md in grpc/grpc).
    let jitter = Double.random(in: 0.8...1.2)
    let timer = LoopTimer(loop: loop) {
      guard case .pausing = self.state else { return }
      self.state = .idle
      self.onChange()
    }
    timer.schedule(after: base.scaled(by: jitter))
    state = .pausing(timer)
  }
}
