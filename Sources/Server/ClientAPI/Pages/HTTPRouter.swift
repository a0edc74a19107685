import ApusBase
import ApusCompatibility
import ApusHTTP
import ApusHTTP1
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor

/// What is served over plain HTTP: the API in JSON, and pages beside it.
struct HTTPRouter {
  let pipeline: RequestPipeline
  let json: JSONGateway
  let relay: MemberRelay
  let checkups: CheckupPage
  let health: HealthPages
  let metrics: MetricsPage
  let profiles: ProfilePages

  /// Serves a request on the client addresses.
  func serve(_ exchange: HTTPExchange) {
    if let refusal = hostRefusal(exchange) { return exchange.respond(refusal) }
    if pipeline.member.settings.http.servesUI, UIPages.covers(exchange.path) {
      return UIPages(json: json, relay: relay, checkups: checkups).serve(exchange)
    }
    if exchange.method == "OPTIONS" {
      return exchange.respond(PageResponse(status: 200, headers: []))
    }
    let path = exchange.path
    if path.hasPrefix("/v3/") || path.hasPrefix("/v3beta/"),
      pipeline.member.settings.http.servesGateway
    {
      let path = path.hasPrefix("/v3/") ? path : "/v3/" + path.dropFirst("/v3beta/".count)
      if cleaned(path) == path { return json.serve(exchange, path: path) }
    }
    page(exchange, path)
  }

  /// Serves a request on the addresses of `--listen-metrics-urls`.
  func serveMetrics(_ exchange: HTTPExchange) {
    let path = exchange.path
    if path == "/metrics" || path == "/health" || health.isProbe(path) {
      page(exchange, path)
    } else {
      exchange.respond(.notFound)
    }
  }

  private func page(_ exchange: HTTPExchange, _ path: String) {
    switch path {
    case "/health": getOnly(exchange) { health.health(exchange) }
    case _ where health.isProbe(path): getOnly(exchange) { health.probe(exchange, path) }
    case "/version":
      getOnly(exchange) {
        exchange.respond(
          PageResponse(
            status: 200, contentType: "application/json",
            body: pipeline.member.storeStatus.membership.versions.json(
              storage: pipeline.member.metrics.wayBack.state?.storageVersion)))
      }
    case "/metrics": metrics.serve(exchange)
    case "/debug/vars":
      getOnly(exchange) { exchange.respond(DebugVariables(pipeline: pipeline).page()) }
    case _ where path.hasPrefix("/debug/pprof/") && pipeline.member.settings.http.servesProfiles:
      profiles.serve(exchange, name: String(path.dropFirst("/debug/pprof/".count)))
    default:
      guard let target = redirection(path) else { return exchange.respond(.notFound) }
      exchange.respond(redirect(exchange, to: target))
    }
  }

  private func getOnly(_ exchange: HTTPExchange, _ body: () -> Void) {
    guard exchange.method == "GET" else {
      return exchange.respond(
        PageResponse(error: 405, "Method Not Allowed", headers: [HTTPField("Allow", "GET")]))
    }
    body()
  }

  // MARK: - Who may ask

  /// The CORS headers, which tell a browser whether the page may read the response.
  func commonHeaders(_ headers: HTTP1Headers, policy: OriginPolicy) -> [HTTPField] {
    guard let origin = policy.allowedOrigin(headers) else { return [] }
    return [
      HTTPField("Access-Control-Allow-Headers", "accept, content-type, authorization"),
      HTTPField("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE"),
      HTTPField("Access-Control-Allow-Origin", origin),
    ]
  }

  /// A page that was loaded from elsewhere may have its name resolve to this member's address: what
  /// comes without TLS must name a host that is expected.
  private func hostRefusal(_ exchange: HTTPExchange) -> PageResponse? {
    guard exchange.connection?.isSecure != true else { return nil }
    let (settings, header) = (pipeline.member.settings.http, exchange.headers.first("host") ?? "")
    let text: String
    if !settings.hosts.isEmpty, !settings.hosts.contains(OriginPolicy.hostName(header)) {
      text = HTTPSettings.unknownHostText(OriginPolicy.hostName(header))
    } else if settings.originPolicy(isSecure: false).isForForeignHost(exchange.headers) {
      text =
        "apus: this member does not advertise the host name \(JSONValue.quoted(header)), so a "
        + "browser may not use it without TLS. Use the member's IP address, or add "
        + "http://HOST:PORT to --cors."
    } else {
      return nil
    }
    pipeline.member.log.warn(
      "rejecting HTTP request to prevent DNS rebinding attacks",
      ("host", OriginPolicy.hostName(header)))
    exchange.commonHeaders = []
    return PageResponse(error: 421, text)
  }

  // MARK: - Redirections

  /// Where a path that is nobody's should have gone to, by the rules of Go's router.
  private func redirection(_ path: String) -> String? {
    let clean = cleaned(path)
    if clean != path { return clean }
    if path == "/v3", pipeline.member.settings.http.servesGateway { return "/v3/" }
    if path == "/debug/pprof", pipeline.member.settings.http.servesProfiles {
      return "/debug/pprof/"
    }
    return nil
  }

  /// The path without empty, `.` and `..` elements.
  private func cleaned(_ path: String) -> String {
    guard path.contains("//") || path.contains("/.") else { return path }
    var elements: [Substring] = []
    for element in path.split(separator: "/") where element != "." {
      if element == ".." { _ = elements.popLast() } else { elements.append(element) }
    }
    let joined = "/" + elements.joined(separator: "/")
    return path.hasSuffix("/") && joined != "/" ? joined + "/" : joined
  }

  private func redirect(_ exchange: HTTPExchange, to target: String) -> PageResponse {
    let query = exchange.target.firstIndex(of: "?").map { exchange.target[$0...] } ?? ""
    let location = HTTPField("Location", target + query)
    guard exchange.method == "GET" || exchange.method == "HEAD" else {
      return PageResponse(status: 301, headers: [location])
    }
    let escaped = (target + query).replacing("&", with: "&amp;").replacing("<", with: "&lt;")
      .replacing("\"", with: "&#34;").replacing(">", with: "&gt;")
    return PageResponse(
      status: 301, contentType: "text/html; charset=utf-8",
      body: "<a href=\"\(escaped)\">Moved Permanently</a>.\n\n", headers: [location])
  }
}
