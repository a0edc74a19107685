import ApusActors
import ApusBase
import ApusConfiguration
import ApusHTTP
import ApusHTTP1
import ApusObservability
import ApusTLS
import Glibc

/// The HTTP/1 server of a process that is not running as a member. It answers one request per
/// connection. A gRPC client finds its connection closed, and tries another member.
///
/// Everything it opens is closed when its loop ends.
struct StandbyServer {
  struct Response {
    var status: Int
    var body: Bytes
    var contentType = "text/plain; charset=utf-8"
  }

  /// Why the process serves no clients.
  struct Condition {
    /// The name of the check of `/readyz` that fails; nil if the process counts as ready.
    var failedCheck: String?
    var reason: String
  }

  /// For a client to send its request.
  private static let requestTimeout: Duration = .seconds(5)
  private static let bodyBytesMax = 64 << 10

  private let loop: EventLoop
  private let configuration: MemberConfiguration
  let security: MemberSecurity

  /// - Parameter onSignal: called on the loop for SIGINT and SIGTERM.
  init(
    configuration: MemberConfiguration, log: EtcdLogger, loop: EventLoop,
    onSignal: @escaping (Int32) -> Void
  ) throws {
    self.configuration = configuration
    self.loop = loop
    security = try MemberSecurity(configuration: configuration, log: log, offersHTTP2: false)
    for number in [SIGINT, SIGTERM] {
      _ = try SignalSource(number, loop: loop) { onSignal(number) }
    }
  }

  /// Serves health checks and metrics on the client and metrics URLs.
  func listenForClients(metrics: MemberMetrics, condition: @escaping () -> Condition) throws {
    let urls = configuration.listenClientURLs + configuration.listenClientHTTPURLs
    try listen(
      on: security.clientListeners(urls, loop: loop, among: 1)
        + security.metricsListeners(configuration.listenMetricsURLs, loop: loop)
    ) { request, _ in
      request.path == "/metrics"
        ? Response(status: 200, body: metrics.render()) : Self.response(request.path, condition())
    }
  }

  func listenForPeers(respond: @escaping (HTTP1RequestHead, Bytes) -> Response) throws {
    try listen(on: security.peerListeners(loop: loop), respond: respond)
  }

  private static func response(_ path: String, _ condition: Condition) -> Response {
    let reason = JSONValue.quoted(condition.reason)
    let (status, text): (Int, String) =
      switch (path, condition.failedCheck) {
      // A restart would not help.
      case ("/livez", _), ("/readyz", nil): (200, "ok")
      case ("/readyz", let check?): (503, "[-]\(check) failed: \(condition.reason)")
      case ("/health", _): (503, "{\"health\":\"false\",\"reason\":\(reason)}")
      default: (503, "{\"error\":\(reason),\"code\":14,\"message\":\(reason)}")
      }
    return Response(status: status, body: Bytes("\(text)\n".utf8))
  }

  private func listen(
    on addresses: [SecuredAddress], respond: @escaping (HTTP1RequestHead, Bytes) -> Response
  ) throws {
    for address in addresses {
      _ = try Listener.listen(on: address.address, loop: loop, security: address.security) {
        Self.serve($0, respond)
      }
    }
  }

  private static func serve(
    _ connection: StreamConnection, _ respond: @escaping (HTTP1RequestHead, Bytes) -> Response
  ) {
    let codec = HTTP1ServerCodec()
    var head: HTTP1RequestHead?
    var body = Bytes()
    let timeout = LoopTimer(loop: connection.loop) { connection.close() }
    timeout.schedule(after: requestTimeout)
    connection.onClose = { timeout.cancel() }
    func receive(_ event: HTTP1ServerEvent) {
      switch event {
      case .head(let received): head = received
      case .body(let part): body += part.prefix(bodyBytesMax - body.count)
      case .end:
        guard let request = head.take() else { return }
        let response = respond(request, body)
        var output = Bytes()
        HTTP1Encoder.response(
          status: response.status, headers: [HTTPField("Content-Type", response.contentType)],
          body: response.body, keepAlive: false, omitsBody: request.method == "HEAD", to: &output)
        connection.pauseReading()
        connection.write(output)
        connection.closeWhenFlushed()
      }
    }
    connection.startReading(
      onBytes: { bytes in
        do throws(HTTP1Error) { try codec.receive(bytes, receive) } catch { connection.close() }
      }, onEnd: { _ in connection.closeWhenFlushed() })
  }
}
