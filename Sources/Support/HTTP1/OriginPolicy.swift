import ApusBase
package import ApusHTTP

/// Decides which web pages may use the API through a browser.
///
/// A browser sends requests for any page that it shows, with the operator's client certificate and
/// cookies. It asks the server's permission for some of them, but not for a POST of plain text or a
/// WebSocket handshake. Both carry an `Origin` header that the page cannot set (Fetch Standard, 3.1;
/// RFC 6455, 10.2).
///
/// On a TLS port, and on every port if `--cors` is given, only the server's own origin and the
/// origins that `--cors` names are served. Other ports are open as in etcd, except to writes that
/// the browser itself marks as coming from another origin.
package struct OriginPolicy {
  private let origins: [String]
  private let isCORSGiven: Bool
  private let isSecure: Bool
  private let servesUI: Bool

  /// - Parameters:
  ///   - origins: those that `--cors` names; empty for `*`.
  ///   - isSecure: whether the request arrived over TLS.
  package init(origins: [String], isCORSGiven: Bool, isSecure: Bool, servesUI: Bool) {
    self.origins = origins
    self.isCORSGiven = isCORSGiven
    self.isSecure = isSecure
    self.servesUI = servesUI
  }

  package static let refusal = GRPCStatus(
    .permissionDenied,
    "apus: requests from this origin are not allowed; add the origin to --cors to allow them")

  private var checksOrigin: Bool { isSecure || isCORSGiven }

  /// Whether the request is refused, whichever RPC it is for.
  package func refuses(_ headers: HTTP1Headers) -> Bool {
    checksOrigin && isCrossOrigin(headers) && allowedOrigin(headers) == nil
  }

  /// Whether an open port refuses an RPC that changes something.
  package func refusesWrite(_ headers: HTTP1Headers) -> Bool {
    !checksOrigin && servesUI && Self.isMarkedCrossOrigin(headers)
  }

  /// The value of `Access-Control-Allow-Origin`, or nil to omit the header. Without it, a page can
  /// neither read a response nor pass the preflight request that gRPC's content type needs.
  package func allowedOrigin(_ headers: HTTP1Headers) -> String? {
    let text = headers.first("origin")
    guard !origins.isEmpty else {
      let isWithheld = isSecure && !isCORSGiven && isCrossOrigin(headers)
      return isWithheld ? nil : "*"
    }
    guard let origin = text.flatMap(WebOrigin.init) else { return nil }
    return origins.contains { WebOrigin($0) == origin } ? text : nil
  }

  private func isCrossOrigin(_ headers: HTTP1Headers) -> Bool {
    if Self.isMarkedCrossOrigin(headers) { return true }
    // This header remains correct behind a proxy that rewrites `Host`.
    if headers.first("sec-fetch-site") == "same-origin" { return false }
    guard let text = headers.first("origin") else { return false }
    guard let origin = WebOrigin(text) else { return true }
    // A plain port may be behind a proxy that terminates TLS. A TLS port does not trust an `http`
    // page of its own host, because anyone on the network can forge such a page.
    let scheme = isSecure ? "https" : origin.scheme
    return origin != WebOrigin("\(scheme)://\(headers.first("host") ?? "")")
  }

  /// Browsers send `Sec-Fetch-Site` only to `https` URLs and to localhost, and Chromium omits it
  /// from WebSocket handshakes. `same-site` is another port or subdomain, so another origin.
  private static func isMarkedCrossOrigin(_ headers: HTTP1Headers) -> Bool {
    ["cross-site", "same-site"].contains(headers.first("sec-fetch-site"))
  }
}

/// An origin in a form that can be compared: browsers omit a default port, and `--cors` requires it.
private struct WebOrigin: Equatable {
  let scheme: String
  private let authority: Substring

  /// Nil for `null`, which sandboxed pages and local files send, and for other text without a host.
  init?(_ text: String) {
    let parts = text.lowercased().split(separator: "://", maxSplits: 1)
    guard parts.count == 2 else { return nil }
    scheme = String(parts[0])
    let defaultPort = scheme == "https" ? ":443" : ":80"
    // Some WebSocket libraries send a URL with an empty path.
    let authority = parts[1].hasSuffix("/") ? parts[1].dropLast() : parts[1]
    self.authority =
      authority.hasSuffix(defaultPort) ? authority.dropLast(defaultPort.count) : authority
  }
}
