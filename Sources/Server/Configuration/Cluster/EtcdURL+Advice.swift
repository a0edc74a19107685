import ApusBase

/// Why a text is no URL that a member can listen on, and a text that would be one.
public struct URLAdvice: Error, Equatable {
  public let text: String
  public let instead: String
}

extension EtcdURL {
  /// All of a machine's addresses: a member can listen there, but nobody dial it.
  public var isWildcard: Bool { host == "0.0.0.0" || host == "::" }

  /// Parses the one URL, `http` or `https`, that a member listens on and is told to others by.
  ///
  /// - Parameter defaultPort: used in the advice if the port is missing.
  public init(listening text: String, defaultPort: UInt16) throws(URLAdvice) {
    // This comes first, because the other problems quote the text.
    if let at = text.lastIndex(of: "@") {
      let scheme = text.hasPrefix("https:") ? "https" : "http"
      throw URLAdvice(
        text: "the URL must not contain a user name",
        instead: "\(scheme)://\(text[text.index(after: at)...])")
    }
    guard let separator = text.firstRange(of: "://") else {
      let advice = text.contains(",") ? "one URL" : "http://\(text)"
      throw URLAdvice(text: "\"\(text)\" is not a URL", instead: advice)
    }
    let rest = String(text[separator.upperBound...])
    let name = text[..<separator.lowerBound].lowercased()
    guard let scheme = Scheme(rawValue: name), [.http, .https].contains(scheme) else {
      throw URLAdvice(text: "scheme \"\(name)\" is not http or https", instead: "http://\(rest)")
    }
    if rest.contains(",") {
      throw URLAdvice(
        text: "a member can have only one URL of each kind in this file",
        instead: "\(name)://" + (rest.split(separator: ",").first ?? ""))
    }
    if let slash = rest.firstIndex(where: { $0 == "/" || $0 == "?" || $0 == "#" }) {
      throw URLAdvice(
        text: "the URL must end after the port", instead: "\(name)://\(rest[..<slash])")
    }
    let (host, port) = try Self.address(rest, name, defaultPort)
    guard host == "localhost" || IPLiteral.isValid(host) else {
      throw URLAdvice(
        text: "\"\(host)\" is not an IP address, which a member needs to listen on",
        instead: "\(name)://127.0.0.1:\(port)")
    }
    self.init(scheme: scheme, host: host, port: port)
  }

  private static func address(
    _ text: String, _ scheme: String, _ defaultPort: UInt16
  ) throws(URLAdvice) -> (host: String, port: UInt16) {
    let isBracketed = text.hasPrefix("[") && text.contains("]")
    if !isBracketed, text.filter({ $0 == ":" }).count > 1 {
      throw URLAdvice(
        text: "an IPv6 address must be enclosed in brackets",
        instead: "\(scheme)://[::1]:\(defaultPort)")
    }
    let parts =
      GenericURL.splitHostPort(text) ?? (host: text.filter { !"[]".contains($0) }, port: "")
    let host = parts.host.isEmpty ? "127.0.0.1" : parts.host
    let digits = parts.port
    let instead = EtcdURL(scheme: .http, host: host, port: defaultPort).authority
    if digits.isEmpty {
      throw URLAdvice(text: "the URL has no port", instead: "\(scheme)://\(instead)")
    }
    guard digits.allSatisfy(\.isASCIIDigit), let port = UInt16(digits), port > 0 else {
      throw URLAdvice(
        text: "port \"\(digits)\" is not a number from 1 to 65535",
        instead: "\(scheme)://\(instead)")
    }
    return (host, port)
  }
}
