import ApusBase
package import ApusClientAPI
import ApusCompatibility
import ApusHTTP
import ApusHTTP1
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor

/// Routes the requests that are not gRPC to the JSON gateway, the web UI and the other endpoints.
package final class HTTPRouter: HTTPService {
  package static var gatewayPaths: [String] { JSONRoute.paths }

  private let server: ServerHandle
  private let settings: HTTPSettings
  private let json: JSONGateway
  private let health: HealthPages
  private let metrics: MetricsPage
  private let profiles: ProfilePages
  private let relay: MemberRelay
  private let ui: UIPages

  package init(_ server: ServerHandle) {
    self.server = server
    settings = server.settings.http
    json = JSONGateway(server: server)
    health = HealthPages(server: server)
    metrics = MetricsPage(server)
    profiles = ProfilePages(server: server, cpu: CPUProfilePage(server))
    relay = MemberRelay(server: server, metrics: metrics)
    ui = UIPages(json: json, relay: relay, checkups: CheckupPage(server: server))
  }

  package func serve(_ exchange: HTTPExchange) {
    if let refusal = hostRefusal(exchange) { return exchange.respond(refusal) }
    let path = exchange.path
    if settings.servesUI, UIPages.covers(path) { return ui.serve(exchange) }
    if exchange.method == "OPTIONS" {
      return exchange.respond(PageResponse(status: 200, headers: []))
    }
    if path.hasPrefix("/v3/") || path.hasPrefix("/v3beta/"), settings.servesGateway {
      let path = path.hasPrefix("/v3/") ? path : "/v3/" + path.dropFirst("/v3beta/".count)
      if cleaned(path) == path { return json.serve(exchange, path: path) }
    }
    page(exchange, path)
  }

  package func serveMetrics(_ exchange: HTTPExchange) {
    let path = exchange.path
    if path == "/metrics" || path == "/health" || health.isProbe(path) {
      page(exchange, path)
    } else {
      exchange.respond(.notFound)
    }
  }

  package func serve(_ call: RelayedCall) { relay.serve(call) }

  package func shutDown() { profiles.cpu.shutDown() }

  private func page(_ exchange: HTTPExchange, _ path: String) {
    switch path {
    case "/health": getOnly(exchange) { health.health(exchange) }
    case _ where health.isProbe(path): getOnly(exchange) { health.probe(exchange, path) }
    case "/version":
      getOnly(exchange) {
        exchange.respond(
          PageResponse(
            status: 200, contentType: "application/json",
            body: server.storeStatus.membership.versions.json(
              storage: server.metrics.wayBack.state?.storageVersion)))
      }
    case "/metrics": metrics.serve(exchange)
    case "/debug/vars":
      getOnly(exchange) { exchange.respond(DebugVariables(server: server).page()) }
    case _ where path.hasPrefix("/debug/pprof/") && settings.servesProfiles:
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

  // MARK: - DNS rebinding

  /// A foreign page can make its host name resolve to this member's address. So a request without
  /// TLS must name an expected host.
  private func hostRefusal(_ exchange: HTTPExchange) -> PageResponse? {
    guard !exchange.isSecure else { return nil }
    let header = exchange.headers.first("host") ?? ""
    let text: String
    if !settings.hosts.isEmpty, !settings.hosts.contains(OriginPolicy.hostName(header)) {
      text = Self.unknownHostText(OriginPolicy.hostName(header))
    } else if settings.originPolicy(isSecure: false).isForForeignHost(exchange.headers) {
      text =
        "apus: this member does not advertise the host name \(JSONValue.quoted(header)), so a "
        + "browser may not use it without TLS. Use the member's IP address, or add "
        + "http://HOST:PORT to --cors."
    } else {
      return nil
    }
    server.log.warn(
      "rejecting HTTP request to prevent DNS rebinding attacks",
      ("host", OriginPolicy.hostName(header)))
    exchange.commonHeaders = []
    return PageResponse(error: 421, text)
  }

  /// etcd's text.
  private static func unknownHostText(_ host: String) -> String {
    """

    etcd received your request, but the Host header was unrecognized.

    To fix this, choose one of the following options:
    - Enable TLS, then any HTTPS request will be allowed.
    - Add the hostname you want to use to the whitelist in settings.
      - e.g. etcd --host-whitelist \(JSONValue.quoted(host))

    This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).

    """
  }

  // MARK: - Redirections

  /// Where Go's router redirects a path that has no handler.
  private func redirection(_ path: String) -> String? {
    let clean = cleaned(path)
    if clean != path { return clean }
    if path == "/v3", settings.servesGateway { return "/v3/" }
    if path == "/debug/pprof", settings.servesProfiles { return "/debug/pprof/" }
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
