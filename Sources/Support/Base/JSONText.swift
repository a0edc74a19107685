/// JSON written by hand, where the order of members and the form of numbers are fixed.
public enum JSONText {
  /// Which characters a string has as escapes besides those that JSON asks for.
  public enum Escapes: Sendable {
    case fewest
    /// Those of Go's `encoding/json`: what means something to HTML and JavaScript.
    case html
    /// Those that act on a terminal.
    case terminal
  }

  public static func string(_ value: String, _ escapes: Escapes = .fewest) -> String {
    var bytes = Bytes()
    append(value, to: &bytes, escapes)
    return String(decoding: bytes, as: UTF8.self)
  }

  public static func array(_ values: [String]) -> String {
    "[" + values.map { string($0) }.joined(separator: ",") + "]"
  }

  /// Appends a string with its quotes.
  public static func append(
    _ text: some StringProtocol, to bytes: inout Bytes, _ escapes: Escapes = .fewest
  ) {
    bytes.append(UInt8(ascii: "\""))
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
    bytes.append(UInt8(ascii: "\""))
  }

  private static func isEscaped(_ scalar: Unicode.Scalar, _ escapes: Escapes) -> Bool {
    if scalar.value < 0x20 { return true }
    switch escapes {
    case .fewest: return false
    case .html: return ["<", ">", "&", "\u{2028}", "\u{2029}"].contains(scalar)
    case .terminal: return (0x7f...0x9f).contains(scalar.value)
    }
  }
}
