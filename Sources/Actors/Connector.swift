// Opening a connection: name lookup, all addresses in turn, a time limit.

public import ApusBase
import CApusLibUV
import Glibc

/// One attempt to connect. Loop thread only, checked; hence the unchecked conformance.
public final class Connector: LoopResource, @unchecked Sendable {
  public typealias Completion = (Result<StreamConnection, StreamError>) -> Void

  /// How long one address is tried alone before the next is tried concurrently, as in Go. If a
  /// firewall drops the packets, an attempt takes minutes to fail.
  private static let headStartTime: Duration = .milliseconds(300)

  private struct Attempt {
    let stream: UnsafeMutablePointer<uv_stream_t>
    let target: String
  }

  private let loop: EventLoop
  private let address: ConnectAddress
  private let lastKnownIP: String?
  private let source: SocketAddress?
  private let security: (any StreamSecurity)?
  private var completion: Completion?
  /// Connected, but not secure yet.
  private var insecure: StreamConnection?
  private var resourceID: UInt64 = 0
  private var deadline: LoopTimer?
  private var handshakeTimeout: Duration?
  /// When the other end accepted the connection; nil until then.
  public private(set) var handshakeBeganAt: Instant?
  private var candidates: ArraySlice<SocketAddress> = []
  private var firstError: StreamError?
  private var lookup: PendingLookup<HostAddresses>?
  private var attempts: [Attempt] = []
  private var headStart: LoopTimer?
  /// Requests that libuv has not answered yet.
  private var outstanding = 0

  /// Starts to connect. Loop thread only.
  ///
  /// `localhost` means 127.0.0.1, then ::1; other names are looked up. Their addresses are tried in the
  /// system's order, IPv6 and IPv4 in turns, and the first connection is taken (RFC 8305).
  /// - Parameters:
  ///   - lastKnownIP: tried if the lookup fails or is late (RFC 8767).
  ///   - source: the local IP address of connections to addresses of its family. With nil, the
  ///     kernel chooses it.
  ///   - timeout: for everything together; nil leaves it to the system.
  ///   - handshakeTimeout: replaces the rest of `timeout` once the connection is open.
  ///   - security: what the connection goes through before it is handed over.
  ///   - completion: called once on the loop, never from within this call; not called after
  ///     ``cancel()`` or once the loop stops. A connection that it gets belongs to it.
  @discardableResult
  public static func connect(
    to address: ConnectAddress, lastKnownIP: String? = nil, from source: String? = nil,
    timeout: Duration?, handshakeTimeout: Duration? = nil, loop: EventLoop,
    security: (any StreamSecurity)? = nil, completion: @escaping Completion
  ) -> Connector {
    let connector = Connector(loop, address, lastKnownIP, source, security, completion)
    if let timeout {
      let timer = LoopTimer(loop: loop) { connector.timeOut() }
      timer.schedule(after: timeout)
      (connector.deadline, connector.handshakeTimeout) = (timer, handshakeTimeout)
    }
    loop.execute { connector.begin() }
    return connector
  }

  private init(
    _ loop: EventLoop, _ address: ConnectAddress, _ lastKnownIP: String?, _ source: String?,
    _ security: (any StreamSecurity)?,
    _ completion: @escaping Completion
  ) {
    self.loop = loop
    self.address = address
    self.lastKnownIP = lastKnownIP
    self.source = source.flatMap { SocketAddress(ip: $0, port: 0) }
    self.security = security
    self.completion = completion
    resourceID = loop.register(self)
  }

  /// Gives up; the completion is not called. Idempotent, and harmless after completion.
  public func cancel() {
    loop.preconditionOnLoop()
    _ = settle()
  }

  func loopWillClose() { cancel() }

  // MARK: Addresses

  private func begin() {
    guard completion != nil else { return }
    switch address {
    case .unix(let path):
      if let target = SocketAddress(unixPath: path) {
        candidates = [target]
      } else {
        firstError = StreamError("dial unix \(path): connect", errno: EINVAL)
      }
    case .tcp("localhost", let port):
      candidates = ["127.0.0.1", "::1"].compactMap { SocketAddress(ip: $0, port: port) }[...]
    case .tcp(let host, let port):
      guard let target = SocketAddress(ip: host, port: port) else { return resolve(host, port) }
      candidates = [target]
    }
    tryNext()
  }

  private func resolve(_ host: String, _ port: UInt16) {
    lookup = PendingLookup(NameLookup.hosts, host, loop: loop) { [self] found in
      lookup = nil
      if found.status == 0 {
        candidates = Self.inTurns(found.addresses.compactMap { $0.with(port: port) })[...]
      } else {
        firstError = StreamError(lookup: host, status: found.status)
      }
      tryNext()
    }
    guard let known = lastKnownIP.flatMap({ SocketAddress(ip: $0, port: port) }) else { return }
    candidates = [known]
    scheduleNext()
  }

  /// Alternates between the address families, starting with that of the first address.
  static func inTurns(_ addresses: [SocketAddress]) -> [SocketAddress] {
    let first = addresses.filter { $0.family == addresses.first?.family }
    let second = addresses.filter { $0.family != addresses.first?.family }
    return (0..<max(first.count, second.count)).flatMap { index in
      first[min(index, first.count)...].prefix(1) + second[min(index, second.count)...].prefix(1)
    }
  }

  // MARK: Attempts

  private func tryNext() {
    while let target = candidates.popFirst() {
      guard attempt(target) else { continue }
      if !candidates.isEmpty { scheduleNext() }
      return
    }
    guard attempts.isEmpty, lookup == nil else { return }
    finish(.failure(firstError ?? StreamError("dial \(address.network)", errno: EDESTADDRREQ)))
  }

  private func scheduleNext() {
    let timer = headStart ?? LoopTimer(loop: loop) { [weak self] in self?.tryNext() }
    headStart = timer
    timer.schedule(after: Self.headStartTime)
  }

  private func note(_ status: Int32, _ target: String, call: String = "connect") {
    if firstError == nil {
      firstError = StreamError("dial \(address.network) \(target): \(call)", errno: -status)
    }
  }

  /// Starts one attempt; false if it failed at once.
  private func attempt(_ target: SocketAddress) -> Bool {
    let request = UnsafeMutablePointer<uv_connect_t>.allocate(capacity: 1)
    request.pointee.data = Unmanaged.passUnretained(self).toOpaque()
    let opened: UnsafeMutablePointer<uv_stream_t>
    var status: Int32 = 0
    var call = "connect"
    if case .unix(let path) = address {
      let pipe = allocateStream(uv_pipe_t.self)
      uv_pipe_init(loop.uv, pipe, 0)
      uv_pipe_connect(request, pipe, path, connectorConnected)
      opened = asStream(pipe)
    } else {
      let tcp = allocateStream(uv_tcp_t.self)
      uv_tcp_init(loop.uv, tcp)
      if let source, source.family == target.family {
        status = source.withSystemAddress { system, _ in uv_tcp_bind(tcp, system, 0) }
      }
      if status == 0 {
        status = target.withSystemAddress { system, _ in
          uv_tcp_connect(request, tcp, system, connectorConnected)
        }
      } else {
        call = "bind from \(source?.host ?? "")"
      }
      opened = asStream(tcp)
    }
    guard status == 0 else {
      request.deallocate()
      uv_close(asHandle(opened), freeClosedHandle)
      note(status, target.text, call: call)
      return false
    }
    attempts.append(Attempt(stream: opened, target: target.text))
    outstanding += 1
    return true
  }

  fileprivate func didConnect(_ status: Int32, _ request: UnsafeMutablePointer<uv_connect_t>) {
    let opened = request.pointee.handle
    request.deallocate()
    outstanding -= 1
    // An attempt that is not there was given up, and its handle is closing already.
    guard let index = attempts.firstIndex(where: { $0.stream == opened }) else { return letGo() }
    let attempt = attempts.remove(at: index)
    if status == 0 {
      endAttempts()
      didOpen(StreamConnection(loop: loop, stream: attempt.stream))
    } else {
      uv_close(asHandle(attempt.stream), freeClosedHandle)
      note(status, attempt.target)
      tryNext()
    }
  }

  private func endAttempts() {
    lookup?.cancel()
    lookup = nil
    candidates = []
    headStart?.cancel()
    headStart = nil
    for attempt in attempts { uv_close(asHandle(attempt.stream), freeClosedHandle) }
    attempts = []
  }

  private func didOpen(_ connection: StreamConnection) {
    guard let security else { return finish(.success(connection)) }
    (insecure, handshakeBeganAt) = (connection, .now)
    if let handshakeTimeout { deadline?.schedule(after: handshakeTimeout) }
    security.secure(connection) { [self] error in
      insecure = nil
      finish(error.map { .failure($0) } ?? .success(connection))
    }
  }

  private func timeOut() {
    let isShakingHands = insecure != nil
    finish(
      .failure(
        isShakingHands
          ? StreamError("net/http: TLS handshake timeout", isTimeout: true)
          : StreamError(timeout: "dial \(address.network) \(address)")))
  }

  // MARK: End

  private func finish(_ result: Result<StreamConnection, StreamError>) {
    if let completion = settle() { completion(result) }
  }

  /// Ends everything that is under way; returns the completion if it has not been called yet.
  private func settle() -> Completion? {
    guard let completion else { return nil }
    self.completion = nil
    endAttempts()
    deadline?.cancel()
    deadline = nil
    if let insecure {
      self.insecure = nil
      insecure.close()
    }
    letGo()
    return completion
  }

  private func letGo() {
    if completion == nil && outstanding == 0 && resourceID != 0 {
      loop.unregister(resourceID)
      resourceID = 0
    }
  }
}

private func connectorConnected(_ request: UnsafeMutablePointer<uv_connect_t>?, _ status: Int32) {
  guard let request, let data = request.pointee.data else { return }
  Unmanaged<Connector>.fromOpaque(data).takeUnretainedValue().didConnect(status, request)
}
