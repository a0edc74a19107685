import ApusActors
import ApusBase
import ApusHTTP
import ApusHTTP1
import ApusScheduling

/// Relays a request to the JSON API that came over HTTP/2, which curl and browsers choose with TLS.
/// The member gets it over HTTP/1.1, because etcd serves no JSON over plaintext HTTP/2. The client's
/// call keeps this alive. Loop thread only.
final class JSONRequest {
  /// The fields that describe one connection or its framing (RFC 9113, 8.2.2).
  private static let hopFields: Set = [
    ":authority", "host", "connection", "keep-alive", "transfer-encoding", "content-length", "te",
    "trailer", "upgrade", "expect",
  ]

  private let rpc: ServerCall
  private let connection: ProxyConnection
  private let respond: (Page) -> Void
  private let codec = HTTP1ClientCodec()
  private var member: StreamConnection?
  private var unsent: Bytes = []
  private var permit: Permit
  private var omitsBody = false
  private var hasResponded = false
  private var isOver = false

  init(_ rpc: ServerCall, on connection: ProxyConnection, respond: @escaping (Page) -> Void) {
    self.rpc = rpc
    self.connection = connection
    self.respond = respond
    permit = Permit(of: connection.proxy.memory.requests)
    connection.jsonRequestCount += 1
    rpc.userData = self
  }

  func start(method: String) {
    let host = rpc.metadata(":authority") ?? rpc.metadata("host") ?? ""
    let (fields, tunnels) = (Self.endToEnd(rpc.fields.all), connection.proxy.tunnels)
    if let refusal = tunnels.refusal(of: HTTP1Headers([HTTPField("host", host)] + fields)) {
      return fail(refusal)
    }
    omitsBody = method == "HEAD"
    HTTP1Encoder.requestHead(
      method: method, target: rpc.path, host: host, headers: fields + [GatewayIdentity.mark],
      body: .chunked, to: &unsent)
    tunnels.connect { [self] stream in
      guard let stream else { return fail(HTTPTunnels.unreachable) }
      guard !isOver else { return stream.close() }
      member = stream
      stream.startReading(onBytes: memberSent, onEnd: { _ in self.fail(Self.interrupted) })
      send()
    }
  }

  func end() {
    guard !exchange(&isOver, with: true) else { return }
    member.take()?.close()
    rpc.userData = nil
    connection.jsonRequestCount -= 1
    connection.touch()
  }

  private static let interrupted = Page(
    502, "apus: the member has sent no response, and may have applied the request")

  private func fail(_ page: Page) {
    guard !isOver else { return }
    if hasResponded { rpc.abort() } else { respond(page) }
    end()
  }

  private static func endToEnd(_ fields: [HTTPField]) -> [HTTPField] {
    fields.filter { !hopFields.contains($0.name.lowercased()) }
  }

  // MARK: The request

  func clientSent(_ bytes: UnsafeRawBufferPointer) {
    HTTP1Encoder.chunk(bytes, to: &unsent)
    send()
  }

  func clientFinished() {
    unsent += HTTP1Encoder.lastChunk
    send()
  }

  private func send() {
    guard permit.tryResize(to: unsent.count + (member?.queuedBytes ?? 0)) else {
      return fail(Page(429, "apus: the proxy holds too many requests; retry later"))
    }
    member?.write(exchange(&unsent, with: []))
  }

  // MARK: The response

  private func memberSent(_ bytes: UnsafeRawBufferPointer) {
    do { try codec.receive(bytes, relay) } catch { return fail(Self.interrupted) }
    if rpc.queuedBytes > ProxyLimits.streamUnreadBytes { member?.pauseReading() }
    connection.touch()
  }

  private func relay(_ event: HTTP1ClientEvent) {
    switch event {
    case .head(let head):
      hasResponded = true
      rpc.beginResponse(status: head.status, headers: Self.endToEnd(head.headers.fields))
      if omitsBody { relay(.end) }
    case .body(let bytes): rpc.send(body: Array(bytes))
    case .end:
      rpc.endResponse()
      end()
    }
  }

  func clientHasRead() { member?.resumeReading() }
}
