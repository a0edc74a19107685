import ApusBase

extension JSONValue {
  /// A figure with three decimals.
  static func rounded(_ value: Double) -> JSONValue {
    value.isFinite ? .number("\((value * 1000).rounded() / 1000)") : .null
  }

  static func counts(_ counts: [String: Int]) -> JSONValue {
    members(counts.sorted(by: <).map { ($0.key, .int($0.value)) })
  }

  static func members(_ members: [(String, JSONValue)]) -> JSONValue {
    .object(members.map { JSONValue.Member($0.0, $0.1) })
  }
}
