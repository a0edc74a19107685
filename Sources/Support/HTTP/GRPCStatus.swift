public import ApusBase

/// The outcome of a call: what the `grpc-status` and `grpc-message` trailers say.
public struct GRPCStatus: Error, Equatable, Sendable, CustomStringConvertible {
  public var code: StatusCode
  public var message: String
  /// Advice for the user. It is sent in the separate trailer `apus-hint`, because etcd's clients
  /// recognize errors by their exact message.
  public var hint: String?

  public init(_ code: StatusCode, _ message: String = "") {
    self.code = code
    self.message = message
  }

  public static let ok = GRPCStatus(.ok)
  public var isOK: Bool { code == .ok }

  public var description: String {
    "rpc error: code = \(code.name) desc = \(message)"
  }
}

extension GRPCStatus {
  /// Encodes a message for the `grpc-message` trailer: printable ASCII except `%` stands for
  /// itself, every other byte becomes `%XX`.
  public static func percentEncode(_ message: String) -> [UInt8] {
    let digits: StaticString = "0123456789ABCDEF"
    var result: [UInt8] = []
    result.reserveCapacity(message.utf8.count)
    for byte in message.utf8 {
      if byte >= 0x20, byte <= 0x7e, byte != UInt8(ascii: "%") {
        result.append(byte)
      } else {
        result.append(UInt8(ascii: "%"))
        result.append(digits.utf8Start[Int(byte >> 4)])
        result.append(digits.utf8Start[Int(byte & 15)])
      }
    }
    return result
  }

  /// The code a client reports for a response that is not gRPC, by its HTTP status.
  public static func code(forHTTPStatus status: Int) -> StatusCode {
    switch status {
    case 400: .internal
    case 401: .unauthenticated
    case 403: .permissionDenied
    case 404: .unimplemented
    case 429, 502, 503, 504: .unavailable
    default: .unknown
    }
  }

  /// The code a client reports for a stream that the peer reset with an HTTP/2 error code.
  public static func code(forHTTP2Error error: UInt32) -> StatusCode {
    switch error {
    case 0x7: .unavailable  // REFUSED_STREAM
    case 0x8: .cancelled  // CANCEL
    case 0xb: .resourceExhausted  // ENHANCE_YOUR_CALM
    case 0xc: .permissionDenied  // INADEQUATE_SECURITY
    default: .internal
    }
  }
}
