import ApusBase

/// Where S3 or a source of credentials is reached.
struct ServiceAddress: Equatable {
  let scheme: String
  /// With the port, unless that is the scheme's default. It is signed as the `Host` header.
  var host: String
  /// Empty, or a path that begins with a slash and does not end with one.
  var path = ""

  /// Amazon's own endpoint of a service.
  init(service: String, region: String) {
    scheme = "https"
    host = "\(service).\(region).amazonaws.com" + (region.hasPrefix("cn-") ? ".cn" : "")
  }

  /// A text without a scheme means HTTPS. Errors do not quote it, as it may contain a password.
  init(_ text: String, service: String) throws(TargetError) {
    let (scheme, rest) = URLText.split(text) ?? ("https", text[...])
    var host = rest.prefix { $0 != "/" }.lowercased()
    let path = rest.drop { $0 != "/" }.split(separator: "/").map { "/" + $0 }.joined()
    guard ["http", "https"].contains(scheme), host.isAlphanumeric(or: "-._:[]"),
      path.isEmpty || path.isAlphanumeric(or: "-._~/")
    else {
      throw TargetError(
        .invalid,
        "the \(service) endpoint must have the form https://HOST[:PORT] or http://HOST[:PORT], "
          + "without credentials or a query")
    }
    let defaultPort = scheme == "https" ? ":443" : ":80"
    if host.hasSuffix(defaultPort) { host.removeLast(defaultPort.count) }
    (self.scheme, self.host, self.path) = (scheme, host, path)
  }

  var isAmazon: Bool { [".amazonaws.com", ".amazonaws.com.cn"].contains(where: host.hasSuffix) }

  var origin: String { "\(scheme)://\(host)" }
}

enum URLText {
  /// The scheme in lower case, and the text after `://`.
  static func split(_ url: String) -> (scheme: String, rest: Substring)? {
    let scheme = url.prefix(while: \.isASCIIAlphanumeric)
    let rest = url[scheme.endIndex...]
    return rest.utf8.starts(with: "://".utf8)
      ? (scheme.lowercased(), Substring(rest.utf8.dropFirst(3))) : nil
  }
}
