/// A JSON value. Numbers keep their text and objects the order of their members, which Foundation's JSON does
/// not: log lines and reports are shown as they were written.
public enum JSONValue: Equatable, Sendable {
  public struct Member: Equatable, Sendable {
    public let key: String
    public let value: JSONValue

    public init(_ key: String, _ value: JSONValue) {
      self.key = key
      self.value = value
    }
  }

  case null
  case bool(Bool)
  case number(String)
  case string(String)
  case array([JSONValue])
  case object([Member])
  /// JSON that was encoded elsewhere and is written unchanged. The parser never produces it.
  case verbatim(String)

  /// The value of an object's first member of that name.
  public subscript(key: String) -> JSONValue? {
    guard case .object(let members) = self else { return nil }
    return members.first { $0.key == key }?.value
  }

  public var text: String? {
    if case .string(let text) = self { text } else { nil }
  }

  public var flag: Bool? {
    if case .bool(let flag) = self { flag } else { nil }
  }

  public var elements: [JSONValue]? {
    if case .array(let elements) = self { elements } else { nil }
  }

  public func integer<Number: FixedWidthInteger>(as type: Number.Type = Number.self) -> Number? {
    if case .number(let digits) = self { Number(digits) } else { nil }
  }
}

// MARK: - Building

extension JSONValue: ExpressibleByDictionaryLiteral {
  /// An object whose members keep their order. Those that are nil are left out.
  public init(dictionaryLiteral members: (String, JSONValue?)...) {
    self = .object(members.compactMap { key, value in value.map { Member(key, $0) } })
  }

  /// The members of this object, followed by those of another.
  public func appending(_ other: JSONValue) -> JSONValue {
    guard case .object(let first) = self, case .object(let second) = other else {
      preconditionFailure("only objects have members")
    }
    return .object(first + second)
  }

  public static func int(_ value: some BinaryInteger) -> JSONValue { .number(String(value)) }

  public static func strings(_ texts: [String]) -> JSONValue { .array(texts.map(string)) }

  public static func base64(_ bytes: some Sequence<UInt8>) -> JSONValue {
    .string(Bytes(bytes).base64)
  }

  /// Nil for false, zero, an empty string and an empty array, like Go's `omitempty`.
  public var unlessEmpty: JSONValue? {
    switch self {
    case .bool(false), .number("0"), .string(""), .array([]): nil
    default: self
    }
  }
}
