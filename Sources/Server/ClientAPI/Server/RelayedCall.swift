public import ApusBase
public import EtcdAPI

/// A call that another member relays to the peer port, on behalf of its web UI.
public struct RelayedCall: Sendable {
  /// Precedes the path that the call has in the JSON gateway.
  public static let prefix = "/members"
  /// Carries the client's address, for the audit log.
  public static let addressHeader = "x-apus-client-address"
  package static let metricsPath = "/metrics"

  /// Whether a request to the peer port is a relayed call.
  public static func covers(_ path: String) -> Bool {
    path.hasPrefix(prefix + "/v3/") || path == prefix + metricsPath
  }

  public var request: UInt64
  public var path: String
  public var authorization: String?
  public var address: String?
  /// In protobuf.
  public var message: Bytes

  public init(
    request: UInt64, path: String, authorization: String?, address: String? = nil, message: Bytes
  ) {
    self.request = request
    self.path = path
    self.authorization = authorization
    self.address = address
    self.message = message
  }
}

extension EtcdError {
  /// The body of the response to a relayed call that has failed with this error.
  public var relayed: String { "\(code.rawValue) \(message)" }
}
