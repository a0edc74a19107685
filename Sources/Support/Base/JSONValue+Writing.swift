extension JSONValue {
  /// Which characters a string has as escapes besides those that JSON asks for.
  public enum Escapes: Sendable {
    case fewest
    /// Those of Go's `encoding/json`: what means something to HTML and JavaScript.
    case html
    /// Those that act on a terminal.
    case terminal
  }

  /// One line without spaces, for files and the network.
  public var encoded: Bytes {
    var bytes = Bytes()
    append(to: &bytes, .fewest, isSpaced: false)
    return bytes
  }

  /// One line without spaces that is safe to show on a terminal.
  public var compactText: String { line(.terminal) }

  /// The same with a space after each comma and colon.
  public var spacedText: String { line(.terminal, isSpaced: true) }

  /// One line as Go writes it, which is what scripts expect from etcd's tools.
  public var goText: String { line(.html) }

  public func line(_ escapes: Escapes = .fewest, isSpaced: Bool = false) -> String {
    var bytes = Bytes()
    append(to: &bytes, escapes, isSpaced: isSpaced)
    return String(decoding: bytes, as: UTF8.self)
  }

  /// The value over several lines, two spaces per level; empty arrays and objects stay on one line.
  public func prettyText(indent: Int = 0) -> String {
    let outer = String(repeating: " ", count: indent)
    let inner = outer + "  "
    switch self {
    case .array(let elements) where !elements.isEmpty:
      let lines = elements.map { inner + $0.prettyText(indent: indent + 2) }
      return "[\n" + lines.joined(separator: ",\n") + "\n" + outer + "]"
    case .object(let members) where !members.isEmpty:
      let lines = members.map {
        inner + Self.quoted($0.key, .terminal) + ": " + $0.value.prettyText(indent: indent + 2)
      }
      return "{\n" + lines.joined(separator: ",\n") + "\n" + outer + "}"
    default:
      return compactText
    }
  }

  private func append(to bytes: inout Bytes, _ escapes: Escapes, isSpaced: Bool) {
    let (comma, colon) = isSpaced ? (", ", ": ") : (",", ":")
    switch self {
    case .null: bytes += "null".utf8
    case .bool(let flag): bytes += String(flag).utf8
    case .number(let text), .verbatim(let text): bytes += text.utf8
    case .string(let text): Self.append(quoting: text, to: &bytes, escapes)
    case .array(let elements):
      bytes.append(UInt8(ascii: "["))
      for (index, element) in elements.enumerated() {
        if index > 0 { bytes += comma.utf8 }
        element.append(to: &bytes, escapes, isSpaced: isSpaced)
      }
      bytes.append(UInt8(ascii: "]"))
    case .object(let members):
      bytes.append(UInt8(ascii: "{"))
      for (index, member) in members.enumerated() {
        if index > 0 { bytes += comma.utf8 }
        Self.append(quoting: member.key, to: &bytes, escapes)
        bytes += colon.utf8
        member.value.append(to: &bytes, escapes, isSpaced: isSpaced)
      }
      bytes.append(UInt8(ascii: "}"))
    }
  }

  // MARK: - Strings

  public static func quoted(_ text: String, _ escapes: Escapes = .fewest) -> String {
    string(text).line(escapes)
  }

  /// Appends a string with its quotes.
  public static func append(
    quoting text: some StringProtocol, to bytes: inout Bytes, _ escapes: Escapes = .fewest
  ) {
    bytes.append(UInt8(ascii: "\""))
    defer { bytes.append(UInt8(ascii: "\"")) }
    if text.utf8.allSatisfy(isPlain) { return bytes.append(contentsOf: text.utf8) }
    for scalar in text.unicodeScalars {
      switch scalar {
      case "\"", "\\":
        bytes.append(UInt8(ascii: "\\"))
        bytes.append(UInt8(ascii: scalar))
      case "\n": bytes.append(contentsOf: [0x5c, UInt8(ascii: "n")])
      case "\r": bytes.append(contentsOf: [0x5c, UInt8(ascii: "r")])
      case "\t": bytes.append(contentsOf: [0x5c, UInt8(ascii: "t")])
      case "\u{8}" where escapes == .html: bytes.append(contentsOf: [0x5c, UInt8(ascii: "b")])
      case "\u{c}" where escapes == .html: bytes.append(contentsOf: [0x5c, UInt8(ascii: "f")])
      case _ where isEscaped(scalar, escapes):
        let digits = String(scalar.value, radix: 16)
        bytes.append(contentsOf: "\\u".utf8)
        bytes.append(contentsOf: repeatElement(UInt8(ascii: "0"), count: 4 - digits.utf8.count))
        bytes.append(contentsOf: digits.utf8)
      case _ where scalar.isASCII: bytes.append(UInt8(truncatingIfNeeded: scalar.value))
      default: bytes.append(contentsOf: UTF8.encode(scalar) ?? UTF8.encodedReplacementCharacter)
      }
    }
  }

  /// Whether no kind of ``Escapes`` changes the byte.
  private static func isPlain(_ byte: UInt8) -> Bool {
    switch Unicode.Scalar(byte) {
    case "\"", "\\", "<", ">", "&": false
    default: byte >= 0x20 && byte < 0x7f
    }
  }

  private static func isEscaped(_ scalar: Unicode.Scalar, _ escapes: Escapes) -> Bool {
    if scalar.value < 0x20 { return true }
    switch escapes {
    case .fewest: return false
    case .html: return ["<", ">", "&", "\u{2028}", "\u{2029}"].contains(scalar)
    case .terminal: return TerminalSafety.isControl(scalar)
    }
  }
}
