import ApusBase

struct HTTPRequest {
  static let usualStallTimeout: Duration = .seconds(30)

  var method: String
  var url: String
  /// Names are in lower case.
  var headers: [String: String] = [:]
  var body: Bytes?
  /// The server is on this machine or its link: no proxy is used, and the timeouts are short.
  var isLocal = false
  /// The request fails when no byte has moved for this long.
  var stallTimeout = HTTPRequest.usualStallTimeout
}

struct HTTPResponse {
  var status = 0
  /// Names are in lower case.
  var headers: [String: String] = [:]
  var body = Bytes()
}

/// Sends one request and waits for the whole response. It follows no redirect.
protocol HTTPTransport: Sendable {
  func send(_ request: HTTPRequest) throws(TargetError) -> HTTPResponse
}

extension PercentCoding {
  /// Escapes everything but the unreserved characters of RFC 3986, as Signature Version 4 requires.
  static func encode(_ text: String, keepingSlashes: Bool = false) -> String {
    text.utf8.map { byte in
      let character = Character(Unicode.Scalar(byte))
      let isKept = character.isASCIIAlphanumeric || "-._~".contains(character)
      return isKept || keepingSlashes && character == "/"
        ? String(character) : "%" + NumberText.padded(byte, 2, radix: 16).uppercased()
    }.joined()
  }

  /// A query or a form, sorted by name.
  static func encode(_ parameters: [String: String]) -> String {
    parameters.sorted { $0.key < $1.key }.map { "\($0)=\(encode($1))" }.joined(separator: "&")
  }
}
