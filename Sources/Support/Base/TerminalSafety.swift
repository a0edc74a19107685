/// Makes text safe for a terminal, which would otherwise obey the commands in it.
public enum TerminalSafety {
  /// Whether a terminal acts on the character instead of showing it. These are the C0 and C1
  /// controls of ECMA-48, and the explicit formatting characters of Unicode's bidirectional
  /// algorithm (UAX #9), which reorder a line.
  public static func isControl(_ scalar: Unicode.Scalar) -> Bool {
    switch scalar.value {
    case 0..<0x20, 0x7f...0x9f, 0x202a...0x202e, 0x2066...0x2069: true
    default: false
    }
  }

  /// Replaces control characters and invalid bytes by Go's escapes, but keeps tabs and line ends.
  /// JSON stays valid, because the controls that it may contain unescaped become `\uXXXX`.
  public static func escaped(_ bytes: Bytes) -> Bytes {
    var result = Bytes()
    result.reserveCapacity(bytes.count)
    var index = 0
    while index < bytes.count {
      let (scalar, count) = GoText.decodeScalar(bytes, at: index)
      let encoded = bytes[index..<index + count]
      index += count
      switch scalar {
      case "\t", "\n": result += encoded
      case "\r" where bytes[index...].first == UInt8(ascii: "\n"): result += encoded
      case "\u{7f}": result += #"\u007f"#.utf8
      case let scalar? where !isControl(scalar): result += encoded
      default: result += GoText.quote(encoded).utf8.dropFirst().dropLast()
      }
    }
    return result
  }

  public static func escaped(_ text: String) -> String {
    String(decoding: escaped(RawText.bytes(text)), as: UTF8.self)
  }
}

extension String {
  /// One line with Go's escapes for control characters, bidirectional overrides and invalid bytes,
  /// any of which could rewrite what a terminal shows.
  public var printable: String {
    var result = ""
    for scalar in unicodeScalars {
      if (" "..."~").contains(scalar) {
        result.unicodeScalars.append(scalar)
      } else {
        result.unicodeScalars += GoText.quote(String(scalar)).unicodeScalars.dropFirst().dropLast()
      }
    }
    return result
  }
}
