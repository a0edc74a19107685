import ApusActors
import ApusBase
import ApusHTTP

/// One request to a peer, and who waits for its answer.
struct PeerCall {
  var method: String
  var target: String
  var headers: [HTTPField]
  var body: Bytes
  var timeout: Duration
  /// Called exactly once.
  var completion: (Result<PeerResponse, PeerError>) -> Void
}

/// A connection to a peer's port. Responses arrive in the order of the requests.
final class PeerClientConnection {
  /// Largest body of an answer.
  private static let responseBytesMax = 8 << 20
  /// An unused connection is closed long before a server would do so.
  private static let idleTime: Duration = .seconds(30)

  private enum Phase {
    case connecting(Connector)
    case open(StreamConnection)
    case closed
  }

  let url: PeerURL
  private let hub: PeerHub
  /// Called when the connection can take another call, and when it has ended.
  private let onChange: (PeerClientConnection) -> Void
  private var phase = Phase.closed
  private let codec = HTTP1ClientCodec()
  /// Unanswered, oldest first. All have been sent once the connection is open.
  private var calls: [(call: PeerCall, deadline: Instant)] = []
  private var idleSince: Instant = .zero
  private var head: HTTP1ResponseHead?
  private var body: Bytes = []
  /// Complete, and not handed to their calls yet.
  private var responses: [PeerResponse] = []
  private var keepsAlive = true
  private var isTooLarge = false
  /// The connection could not be made: the URL is at fault, not the request.
  private(set) var didNotConnect = false

  init(url: PeerURL, hub: PeerHub, onChange: @escaping (PeerClientConnection) -> Void) {
    self.url = url
    self.hub = hub
    self.onChange = onChange
  }

  var isClosed: Bool { if case .closed = phase { true } else { false } }
  var isIdle: Bool { calls.isEmpty && !isClosed }
  var callCount: Int { calls.count }

  /// Connects, then performs `call`.
  func open(with call: PeerCall) {
    perform(call)
    let connector = Connector.connect(
      to: url.address, timeout: hub.configuration.dialTimeout,
      loop: hub.loop, security: hub.security(for: url)
    ) { result in
      self.didConnect(result)
    }
    phase = .connecting(connector)
  }

  /// Sends `call` behind those that are unanswered.
  func perform(_ call: PeerCall) {
    calls.append((call, hub.now + call.timeout))
    send(call)
  }

  private func didConnect(_ result: Result<StreamConnection, StreamError>) {
    switch result {
    case .failure(let error):
      didNotConnect = true
      end(.connection(error.description))
    case .success(let connection):
      phase = .open(connection)
      connection.startReading(
        onBytes: { self.receive($0) },
        onEnd: { self.didEnd($0) })
      for (call, _) in calls { send(call) }
    }
  }

  private func send(_ call: PeerCall) {
    guard case .open(let connection) = phase else { return }
    var bytes: Bytes = []
    bytes.reserveCapacity(call.body.count + 512)
    let framing: HTTP1Encoder.Body =
      call.method == "GET" && call.body.isEmpty ? .none : .length(call.body.count)
    HTTP1Encoder.requestHead(
      method: call.method, target: call.target, host: url.authority, headers: call.headers,
      body: framing, to: &bytes)
    bytes.append(contentsOf: call.body)
    connection.write(bytes)
  }

  private func receive(_ bytes: UnsafeRawBufferPointer) {
    guard !calls.isEmpty else { return end(.badResponse("unsolicited bytes")) }
    var fault: PeerError?
    do throws(HTTP1Error) {
      try codec.receive(bytes) { note($0) }
    } catch {
      fault = .badResponse("\(error)")
    }
    if isTooLarge { return end(.badResponse("body too large")) }
    if responses.count > calls.count { fault = .badResponse("unsolicited bytes") }
    if let fault = fault ?? (keepsAlive ? nil : .connection("EOF")) { return end(fault) }
    guard !responses.isEmpty else { return }
    finishCalls()
    onChange(self)
  }

  private func note(_ event: HTTP1ClientEvent) {
    switch event {
    case .head(let head): self.head = head
    case .body(let bytes):
      if body.count + bytes.count > Self.responseBytesMax {
        isTooLarge = true
      } else {
        body.append(contentsOf: bytes)
      }
    case .end:
      guard let head = head.take(), !isTooLarge else { return }
      responses.append(PeerResponse(status: head.status, headers: head.headers, body: body))
      body = []
      keepsAlive = keepsAlive && head.keepAlive
    }
  }

  private func didEnd(_ error: StreamError?) {
    if !calls.isEmpty, error == nil { try? codec.receiveEnd { note($0) } }
    end(.connection(error?.description ?? "EOF"))
  }

  /// Hands the complete responses to their calls.
  private func finishCalls() {
    let finished = Array(zip(calls, responses))
    calls.removeFirst(finished.count)
    responses = []
    idleSince = hub.now
    for (sent, response) in finished { sent.call.completion(.success(response)) }
  }

  /// Calls whose response is complete still get it; the others fail.
  private func end(_ error: PeerError) {
    close()
    finishCalls()
    let failed = calls
    calls = []
    for (call, _) in failed { call.completion(.failure(error)) }
    onChange(self)
  }

  private func close() {
    switch phase {
    case .connecting(let connector): connector.cancel()
    case .open(let connection): connection.close()
    case .closed: break
    }
    phase = .closed
  }

  /// Ends the connection and fails its calls.
  func abort(_ error: PeerError) {
    if !isClosed { end(error) }
  }

  func tick(now: Instant) {
    if let deadline = calls.first?.deadline {
      if now >= deadline { abort(.timeout) }
    } else if now >= idleSince + Self.idleTime {
      abort(.connection("idle"))
    }
  }
}
