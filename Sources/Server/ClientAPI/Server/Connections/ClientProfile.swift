import ApusBase
import ApusHTTP
import ApusObservability

/// The client properties that a call's headers state, and the request counters for its API version.
final class ClientProfile {
  /// Limits the series of the request counter, because clients choose the version label freely.
  private static let versionsMax = 128

  let fields: HeaderFields
  /// False if the version is not valid UTF-8.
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
    isRelayed = fields.first("grpcgateway-accept") != nil || fields.first("apus-relayed") != nil
    let version = fields.first("client-api-version")
    func counter(_ type: String) -> Counter {
      guard let version else { return requests.series(type, "unknown") }
      return requests.series(
        [type, version], namedMax: Self.versionsMax, others: [type, "unknown"])
    }
    (unary, stream) = (counter("unary"), counter("stream"))
  }

  func count(_ method: APIMethod) { (method.isStream ? stream : unary).increment() }
}
