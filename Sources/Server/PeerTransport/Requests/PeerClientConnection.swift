import ApusActors
import ApusBase
import ApusHTTP
import ApusHTTP1

/// A request to a peer, with its completion handler.
struct PeerCall {
  var method: String
  var target: String
  var headers: [HTTPField]
  var body: Bytes
  var timeout: Duration
  /// Called exactly once.
  var completion: (Result<PeerResponse, PeerError>) -> Void
}

/// A connection to a peer's port that carries one request at a time.
final class PeerClientConnection {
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
  private var reader = HTTP1ResponseReader(bodyBytesMax: 8 << 20)
  private var call: PeerCall?
  private var deadline: Instant = .zero
  private var idleSince: Instant = .zero
  /// The connection could not be made: the URL is at fault, not the request.
  private(set) var didNotConnect = false

  init(url: PeerURL, hub: PeerHub, onChange: @escaping (PeerClientConnection) -> Void) {
    self.url = url
    self.hub = hub
    self.onChange = onChange
  }

  var isClosed: Bool { if case .closed = phase { true } else { false } }
  var isIdle: Bool { call == nil && !isClosed }

  /// Connects, then performs `call`.
  func open(with call: PeerCall) {
    begin(call)
    let connector = hub.connect(to: url) { result in
      self.didConnect(result)
    }
    phase = .connecting(connector)
  }

  /// Performs `call` on an idle connection.
  func perform(_ call: PeerCall) {
    begin(call)
    sendRequest()
  }

  private func begin(_ call: PeerCall) {
    precondition(self.call == nil, "a peer connection carries one request at a time")
    self.call = call
    deadline = hub.now + call.timeout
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
      sendRequest()
    }
  }

  private func sendRequest() {
    guard let call, case .open(let connection) = phase else { return }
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
    guard call != nil else { return end(.badResponse("unsolicited bytes")) }
    if let outcome = reader.receive(bytes) { finishCall(outcome) }
  }

  private func didEnd(_ error: StreamError?) {
    if call != nil, error == nil, let outcome = reader.receiveEnd() { finishCall(outcome) }
    abort(.connection(error?.description ?? "EOF"))
  }

  private func finishCall(_ outcome: HTTP1ResponseReader.Outcome) {
    switch outcome {
    case .failure(.unreadable(let error)): end(.badResponse("\(error)"))
    case .failure(.tooLarge): end(.badResponse("body too large"))
    case .success(let (head, body)):
      let finished = call.take()
      idleSince = hub.now
      if !head.keepAlive { close() }
      finished?.completion(
        .success(PeerResponse(status: head.status, headers: head.headers, body: body)))
      onChange(self)
    }
  }

  private func end(_ error: PeerError) {
    close()
    let failed = call.take()
    failed?.completion(.failure(error))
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

  /// Ends the connection and fails its call.
  func abort(_ error: PeerError) {
    if !isClosed { end(error) }
  }

  func tick(now: Instant) {
    if call != nil {
      guard now >= deadline else { return }
      if case .connecting = phase { didNotConnect = true }
      abort(.timeout)
    } else if now >= idleSince + Self.idleTime {
      abort(.connection("idle"))
    }
  }
}
