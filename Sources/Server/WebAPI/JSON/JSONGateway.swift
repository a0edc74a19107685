import ApusBase
import ApusClientAPI
import ApusHTTP
import ApusHTTP1
import EtcdAPI

/// etcd's JSON gateway, which serves the API as HTTP requests under `/v3/`.
struct JSONGateway {
  let server: ServerHandle

  /// Begins a call. `path` starts with `/v3/`.
  ///
  /// - Parameter byOwnPage: the request is from the web UI, and its origin has been checked.
  func serve(_ exchange: HTTPExchange, path: String, byOwnPage: Bool = false) {
    let policy = server.settings.http.originPolicy(isSecure: exchange.isSecure)
    if !byOwnPage, policy.refuses(exchange.headers) {
      return exchange.respond(JSONStatus.response(OriginPolicy.refusal))
    }
    guard let route = JSONRoute.find(path) else { return exchange.fail(.notFound, "Not Found") }
    guard exchange.method == "POST" else {
      return exchange.fail(.unimplemented, "Method Not Allowed")
    }
    var deadline: Instant?
    if let text = exchange.headers.first("grpc-timeout"), !text.isEmpty {
      let timeout = Array(text.utf8).withUnsafeBufferPointer { GRPCTimeout.parse($0) }
      guard let timeout else {
        return exchange.fail(.invalidArgument, "invalid grpc-timeout: \(text)")
      }
      deadline = server.now + .nanoseconds(timeout)
    }
    exchange.handler = JSONCall(
      exchange, route: route, metadata: Self.metadata(of: exchange.headers), deadline: deadline,
      server: server)
  }

  /// A call's gRPC metadata: `Authorization`, each `Grpc-Metadata-` header without that prefix, and
  /// a field that marks the call as the gateway's.
  static func metadata(of headers: HTTP1Headers) -> HeaderFields {
    let prefix = "grpc-metadata-"
    var fields = [HTTPField("grpcgateway-accept", headers.first("accept") ?? "")]
    for field in headers.fields {
      let name = field.name.lowercased()
      if name == "authorization" {
        fields.append(HTTPField(name, field.value))
      } else if name.hasPrefix(prefix), name.count > prefix.count {
        fields.append(HTTPField(String(name.dropFirst(prefix.count)), field.value))
      }
    }
    return HeaderFields(fields)
  }
}
