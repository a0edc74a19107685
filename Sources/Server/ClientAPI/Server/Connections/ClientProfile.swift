import ApusBase
import ApusHTTP
import ApusObservability

/// What a call's header fields say of its client, and the counters of it.
final class ClientProfile {
  /// Versions that are told apart: what clients say about themselves must not make this member's metrics
  /// grow for ever.
  private static let versionsMax = 128

  let fields: HeaderFields
  /// False if the version is no text.
  let hasValidVersion: Bool
  /// Calls are refused while there is no leader.
  let requiresLeader: Bool
  let showsToken: Bool
  let isRelayed: Bool
  private let unary: Counter
  private let stream: Counter

  init(_ fields: HeaderFields, _ requests: Labelled<Counter>) {
    self.fields = fields
    let stated = fields.firstBytes("client-api-version")
    hasValidVersion = stated.map { String(validating: $0, as: UTF8.self) != nil } ?? true
    requiresLeader = fields.first("hasleader") == "true"
    showsToken = fields.first("token") != nil || fields.first("authorization") != nil
    isRelayed = fields.first("grpcgateway-accept") != nil
    let version = requests.count < Self.versionsMax ? fields.first("client-api-version") : nil
    unary = requests.series("unary", version ?? "unknown")
    stream = requests.series("stream", version ?? "unknown")
  }

  func count(_ method: APIMethod) { (method.isStream ? stream : unary).increment() }
}
