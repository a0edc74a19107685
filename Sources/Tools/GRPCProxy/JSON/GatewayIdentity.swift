import ApusHTTP

/// Keeps etcd from taking a client of the JSON API for the user in etcd's own certificate.
///
/// etcd's gateway calls its member with that certificate. Up to 3.7.5, the member takes the common
/// name for the user of a call that has neither a token nor the metadata `grpcgateway-accept`
/// (`AuthInfoFromTLS` in server/auth/store.go). etcd keeps clients with a named certificate away from
/// the gateway, but the proxy's certificate has no name.
enum GatewayIdentity {
  /// Becomes that metadata. So does `Accept`, but only if the client sends it with a valid value.
  static let mark = HTTPField("Grpc-Metadata-Grpcgateway-Accept", "true")

  /// A WebSocket loses the mark, because etcd passes on few of its fields. But any subprotocol
  /// becomes a token, which the cookie `token` replaces (`Proxy.proxy` in tmc/grpc-websocket-proxy).
  /// The one that this adds is no valid token, and the member does not name it in its response.
  ///
  /// etcd before 3.4.28 and 3.5.10 refuses an invalid token even while authentication is disabled,
  /// so this is only for members that may check the proxy's certificate.
  static func ensureToken(in headers: inout HTTP1Headers) {
    let name = "Sec-WebSocket-Protocol"
    guard headers.first(name)?.isEmpty ?? true else { return }
    headers.remove(name)
    headers.fields.append(HTTPField(name, "anonymous"))
  }
}
