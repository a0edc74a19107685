import ApusBase
package import ApusHTTP

/// Decides which web pages may use the API through a browser.
///
/// A browser sends requests for any page that it shows, with the operator's client certificate and
/// cookies. It asks the server's permission for some of them, but not for a POST of plain text or a
/// WebSocket handshake. Both carry an `Origin` header that the page cannot set (Fetch Standard, 3.1;
/// RFC 6455, 10.2).
///
/// Only the server's own origin and the origins that `--cors` names are served.
package struct OriginPolicy {
  private let origins: [String]?
  private let ownHosts: Set<String>
  private let isSecure: Bool

  /// - Parameters:
  ///   - origins: those that `--cors` names; empty for `*`, and nil without the flag.
  ///   - ownHosts: the names of this server in lower case, besides its addresses and `localhost`.
  ///   - isSecure: whether the request arrived over TLS.
  package init(origins: [String]?, ownHosts: Set<String> = [], isSecure: Bool) {
    self.origins = origins
    self.ownHosts = ownHosts
    self.isSecure = isSecure
  }

  package static let refusal = GRPCStatus(
    .permissionDenied,
    "apus: requests from this origin are not allowed; add the origin to --cors to allow them")

  /// Whether the request is refused, whichever RPC it is for.
  package func refuses(_ headers: HTTP1Headers) -> Bool {
    // Some WebSocket libraries send a made-up origin. An open port has nothing to keep from them.
    let isChecked = isSecure || origins != nil || Self.isFromBrowser(headers)
    return isChecked && isCrossOrigin(headers) && !isNamed(headers.first("origin"))
      || isForForeignHost(headers)
  }

  /// Whether a browser asks a plaintext port for a host name that is not this server's. The owner of
  /// that name may have pointed it here after the browser loaded a page from it (DNS rebinding),
  /// which makes this server the page's own origin.
  package func isForForeignHost(_ headers: HTTP1Headers) -> Bool {
    guard !isSecure, Self.isFromBrowser(headers), let host = headers.first("host") else {
      return false
    }
    let (name, origin) = (Self.hostName(host).lowercased(), headers.first("origin"))
    // A URL's host is an address if its last label is a number (URL Standard, 3.5).
    let isAddress = host.hasPrefix("[") || name.allSatisfy { $0 == "." || $0.isNumber }
    // Names below localhost never reach DNS (RFC 6761, 6.3).
    let isOwn = isAddress || ".\(name)".hasSuffix(".localhost") || ownHosts.contains(name)
    // Then the browser has verified the name at a proxy that terminates TLS.
    let isVerified = headers.contains("sec-fetch-site") || origin?.hasPrefix("https://") == true
    return !isOwn && !isVerified && !isNamed(origin ?? "http://\(host)")
  }

  /// The value of `Access-Control-Allow-Origin`, or nil to omit the header. Without it, a page can
  /// neither read a response nor pass the preflight request that gRPC's content type needs.
  package func allowedOrigin(_ headers: HTTP1Headers) -> String? {
    guard let origins else { return isCrossOrigin(headers) ? nil : "*" }
    guard !origins.isEmpty else { return "*" }
    return isNamed(headers.first("origin")) ? headers.first("origin") : nil
  }

  /// A `Host` header without its port.
  package static func hostName(_ host: String) -> String {
    guard let colon = host.lastIndex(of: ":") else { return host }
    let name = host[..<colon]
    if name.hasPrefix("["), name.hasSuffix("]") { return String(name.dropFirst().dropLast()) }
    // More than one colon without brackets is an address, not a name and a port.
    return name.contains(":") || name.contains("]") ? host : String(name)
  }

  private func isNamed(_ text: String?) -> Bool {
    guard let origins else { return false }
    guard let origin = text.flatMap(WebOrigin.init) else { return origins.isEmpty }
    return origins.isEmpty || origins.contains { WebOrigin($0) == origin }
  }

  /// A browser sends `Origin` with every request but a GET from the own origin. Libraries send it
  /// only in a WebSocket handshake, in which a page cannot change the browser's other headers.
  private static func isFromBrowser(_ headers: HTTP1Headers) -> Bool {
    let isMozilla = headers.first("user-agent")?.hasPrefix("Mozilla/") == true
    let hasLanguage = headers.contains("accept-language")
    // PowerShell calls itself Mozilla, and Node.js states a language.
    guard headers.contains("origin") else {
      return isMozilla && hasLanguage || headers.contains("sec-fetch-site")
    }
    return !headers.contains("sec-websocket-key") || isMozilla || hasLanguage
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
