import ApusBase
import ApusClientAPI
import ApusHTTP

/// Serves the web UI under `/ui/`: its files, and its calls of the API.
struct UIPages {
  let json: JSONGateway
  let relay: MemberRelay
  let checkups: CheckupPage

  static func covers(_ path: String) -> Bool { path == "/ui" || path.hasPrefix("/ui/") }

  func serve(_ exchange: HTTPExchange) {
    // No other page may read any of this, whatever `--cors` says.
    exchange.commonHeaders = []
    let path = exchange.path
    guard path != "/ui" else {
      return exchange.respond(PageResponse(status: 301, headers: [HTTPField("Location", "/ui/")]))
    }
    let name = path.dropFirst("/ui/".count)
    if name.hasPrefix("v3/") || name.hasPrefix("members/") || name == "judgement" {
      return call(exchange, name)
    }
    guard exchange.method == "GET" || exchange.method == "HEAD" else {
      return exchange.respond(
        PageResponse(error: 405, "Method Not Allowed", headers: [HTTPField("Allow", "GET")]))
    }
    guard let file = UIFile.all[name.isEmpty ? "index.html" : String(name)] else {
      return exchange.respond(.notFound)
    }
    exchange.respond(file.response(to: exchange.headers))
  }

  /// Only the web UI may call, because another page in the same browser would present the operator's
  /// certificate too.
  private func call(_ exchange: HTTPExchange, _ path: Substring) {
    guard Self.isOwnPage(exchange.headers) else {
      return exchange.respond(
        PageResponse(error: 403, "apus: only the web UI at /ui may call this endpoint"))
    }
    if path == "judgement" { return checkups.serve(exchange) }
    if path.hasPrefix("v3/") { return json.serve(exchange, path: "/\(path)", byOwnPage: true) }
    relay.serve(exchange, path.dropFirst("members/".count))
  }

  /// Pages of other origins can send JSON only once a preflight request has allowed it, and nothing here does.
  static func isOwnPage(_ headers: HTTP1Headers) -> Bool {
    let type = headers.first("content-type")?.prefix { $0 != ";" }.lowercased()
    let site = headers.first("sec-fetch-site")
    return type == "application/json" && (site == nil || site == "same-origin")
  }
}

/// One file of the web UI, embedded from `Sources/Server/WebAPI/UI`.
struct UIFile: Sendable {
  let type: String
  /// Changes with the text.
  let tag: String
  let text: String

  init(_ type: String, tag: String, _ text: String) {
    self.type = type
    self.tag = "\"\(tag)\""
    self.text = text
  }

  /// Forbids turning text into markup or script, using other origins, and being framed.
  private static let policy = [
    "default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'",
    "connect-src 'self'", "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'",
    "require-trusted-types-for 'script'", "trusted-types 'none'",
  ].joined(separator: "; ")

  private static let headers = [
    HTTPField("Content-Security-Policy", policy),
    HTTPField("X-Content-Type-Options", "nosniff"),
    HTTPField("X-Frame-Options", "DENY"),
    HTTPField("Referrer-Policy", "no-referrer"),
    HTTPField("Cross-Origin-Opener-Policy", "same-origin"),
    HTTPField("Cross-Origin-Resource-Policy", "same-origin"),
    // The browser caches the file but revalidates it, because an upgrade changes it.
    HTTPField("Cache-Control", "no-cache"),
  ]

  func response(to request: HTTP1Headers) -> PageResponse {
    let headers = Self.headers + [HTTPField("ETag", tag)]
    guard request.first("if-none-match") != tag else {
      return PageResponse(status: 304, headers: headers)
    }
    return PageResponse(status: 200, contentType: type, body: text, headers: headers)
  }
}
