import ApusBase
import ApusClientAPI
import ApusHTTP
import StoreActor

/// The status of a call in HTTP and JSON, as grpc-gateway reports it.
///
/// A body has the fields of both its first version (etcd up to 3.5) and its second (since 3.6),
/// because clients of both are in use.
enum JSONStatus {
  /// The headers of a successful response. The second is the gRPC call's content type.
  static let answerHeaders = [
    HTTPField("Content-Type", "application/json"),
    HTTPField("Grpc-Metadata-Content-Type", "application/grpc"),
  ]

  static func errorHeaders(_ status: GRPCStatus) -> [HTTPField] {
    var headers = [HTTPField("Content-Type", "application/json")]
    if status.code == .unauthenticated {
      headers.append(HTTPField("WWW-Authenticate", status.message))
    }
    return headers
  }

  static func response(_ status: GRPCStatus) -> PageResponse {
    let text = JSONValue.string(status.message)
    let body: JSONValue = ["error": text, "code": .int(status.code.rawValue), "message": text]
    return PageResponse(status: http(status.code), headers: errorHeaders(status), body: body.line())
  }

  /// An error in a stream: its last line.
  static func streamBody(_ status: GRPCStatus) -> Bytes {
    let code = http(status.code)
    // Go has no text for 499, which is not a standard status.
    let reason = code == 499 ? "" : HTTP1Encoder.reason(code)
    let body: JSONValue = [
      "error": [
        "grpc_code": .int(status.code.rawValue), "http_code": .int(code),
        "message": .string(status.message), "http_status": .string(reason),
        "code": .int(status.code.rawValue),
      ]
    ]
    return body.encoded + [UInt8(ascii: "\n")]
  }

  static func http(_ code: StatusCode) -> Int {
    switch code {
    case .ok: 200
    case .cancelled: 499
    case .invalidArgument, .failedPrecondition, .outOfRange: 400
    case .unauthenticated: 401
    case .permissionDenied: 403
    case .notFound: 404
    case .alreadyExists, .aborted: 409
    case .resourceExhausted: 429
    case .unknown, .internal, .dataLoss: 500
    case .unimplemented: 501
    case .unavailable: 503
    case .deadlineExceeded: 504
    }
  }
}

extension HTTPExchange {
  /// Responds with an error in the gateway's format.
  func fail(_ code: StatusCode, _ message: String) {
    respond(JSONStatus.response(GRPCStatus(code, message)))
  }
}
