import ApusBase
import Synchronization

@testable import ApusBackup

/// A transport that records requests and returns prepared responses in order. It opens no socket.
final class ScriptedS3: HTTPTransport {
  static let keys = ["AWS_ACCESS_KEY_ID": "AKID", "AWS_SECRET_ACCESS_KEY": "hunter2"]

  private let state: Mutex<(responses: [HTTPResponse?], requests: [HTTPRequest])>

  /// - Parameter responses: nil stands for a broken connection.
  init(_ responses: HTTPResponse?...) { state = Mutex((responses, [])) }

  var requests: [HTTPRequest] { state.withLock { $0.requests } }

  /// The method, path and query of each request.
  var lines: [String] {
    requests.map { "\($0.method) \($0.url.replacing("http://s3.test", with: ""))" }
  }

  func send(_ request: HTTPRequest) throws(TargetError) -> HTTPResponse {
    let response = state.withLock { state in
      state.requests.append(request)
      return state.responses.isEmpty ? nil : state.responses.removeFirst()
    }
    guard let response else { throw TargetError(.unreachable, "connection reset") }
    return response
  }

  /// The target `s3://b/p`, which makes three attempts.
  func target(
    environment: [String: String] = keys, kmsKeyID: String = "", laterDelays: [Duration] = []
  ) throws -> S3Target {
    var options = TargetOptions(environment: environment)
    options.s3Endpoint = "http://s3.test"
    options.s3KMSKeyID = kmsKeyID
    return S3Target(
      client: S3Client(
        try S3Location("b/p", options: options), environment: environment, transport: self,
        cancellation: Cancellation(), delays: [.zero, .zero], laterDelays: laterDelays))
  }
}

extension HTTPResponse {
  static func ok(_ body: String = "", _ headers: [String: String] = [:]) -> HTTPResponse {
    HTTPResponse(status: 200, headers: headers, body: Bytes(body.utf8))
  }

  static func failure(_ status: Int, _ code: String, _ message: String = "") -> HTTPResponse {
    let body = "<Error><Code>\(code)</Code><Message>\(message)</Message></Error>"
    return HTTPResponse(status: status, body: Bytes(body.utf8))
  }

  static func range(_ range: String, _ body: Bytes) -> HTTPResponse {
    HTTPResponse(status: 206, headers: ["content-range": "bytes " + range], body: body)
  }
}
