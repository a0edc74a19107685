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

  public static func int(_ value: some BinaryInteger) -> JSONValue { .number(String(value)) }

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

  /// The value on one line, without spaces; control characters are escaped.
  public var compactText: String { line(",", ":") }

  /// The same with a space behind each comma and colon.
  public var spacedText: String { line(", ", ": ") }

  private func line(_ comma: String, _ colon: String) -> String {
    switch self {
    case .null: "null"
    case .bool(let flag): flag ? "true" : "false"
    case .number(let digits): digits
    case .string(let text): Self.quoted(text)
    case .array(let elements):
      "[" + elements.map { $0.line(comma, colon) }.joined(separator: comma) + "]"
    case .object(let members):
      "{"
        + members.map { Self.quoted($0.key) + colon + $0.value.line(comma, colon) }
        .joined(separator: comma) + "}"
    }
  }

  /// The value over several lines, two spaces per level; empty and scalar lists stay on one line.
  public func prettyText(indent: Int = 0) -> String {
    let outer = String(repeating: " ", count: indent)
    let inner = outer + "  "
    switch self {
    case .array(let elements) where !elements.isEmpty:
      let lines = elements.map { inner + $0.prettyText(indent: indent + 2) }
      return "[\n" + lines.joined(separator: ",\n") + "\n" + outer + "]"
    case .object(let members) where !members.isEmpty:
      let lines = members.map {
        inner + Self.quoted($0.key) + ": " + $0.value.prettyText(indent: indent + 2)
      }
      return "{\n" + lines.joined(separator: ",\n") + "\n" + outer + "}"
    default:
      return compactText
    }
  }

  private static func quoted(_ text: String) -> String { JSONText.string(text, .terminal) }
}
