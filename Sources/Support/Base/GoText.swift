// Texts as Go's libraries read and write them, because scripts compare them.

/// Go's quoted strings (`strconv.Quote`, `%q`) and their reverse.
public enum GoText {
  /// `"..."` with escapes for all that is not printable.
  public static func quote(_ bytes: some Sequence<UInt8>) -> String {
    let source = Array(bytes)
    var result = "\""
    var index = 0
    while index < source.count {
      let (scalar, count) = decodeScalar(source, at: index)
      index += count
      if let scalar {
        appendQuoted(scalar, to: &result)
      } else {
        result += "\\x" + hex2(source[index - 1])
      }
    }
    return result + "\""
  }

  public static func quote(_ text: String) -> String { quote(RawText.bytes(text)) }

  private static func appendQuoted(_ scalar: Unicode.Scalar, to result: inout String) {
    switch scalar.value {
    case 0x22: result += "\\\""
    case 0x5c: result += "\\\\"
    case 0x07: result += "\\a"
    case 0x08: result += "\\b"
    case 0x0c: result += "\\f"
    case 0x0a: result += "\\n"
    case 0x0d: result += "\\r"
    case 0x09: result += "\\t"
    case 0x0b: result += "\\v"
    case 0..<0x20, 0x7f: result += "\\x" + hex2(UInt8(scalar.value))
    case _ where isPrintable(scalar): result.unicodeScalars.append(scalar)
    case 0..<0x10000: result += "\\u" + padded(scalar.value, 4)
    default: result += "\\U" + padded(scalar.value, 8)
    }
  }

  /// Go's `strconv.IsPrint`: letters, marks, numbers, punctuation, symbols, and the ASCII blank.
  private static func isPrintable(_ scalar: Unicode.Scalar) -> Bool {
    if scalar.isASCII { return scalar.value >= 0x20 && scalar.value < 0x7f }
    switch scalar.properties.generalCategory {
    case .control, .format, .surrogate, .privateUse, .unassigned, .spaceSeparator,
      .lineSeparator, .paragraphSeparator:
      return false
    default: return true
    }
  }

  /// The scalar that starts at `index`, or nil and a length of 1 for an invalid byte.
  public static func decodeScalar(
    _ bytes: [UInt8], at index: Int
  ) -> (Unicode.Scalar?, count: Int) {
    if bytes[index] < 0x80 { return (Unicode.Scalar(bytes[index]), 1) }
    var (parser, rest) = (UTF8.ForwardParser(), bytes[index...].makeIterator())
    // Go skips one byte of an invalid sequence.
    guard case .valid(let encoded) = parser.parseScalar(from: &rest) else { return (nil, 1) }
    return (UTF8.decode(encoded), encoded.count)
  }

  private static func hex2(_ byte: UInt8) -> String { padded(UInt32(byte), 2) }

  private static func padded(_ value: UInt32, _ width: Int) -> String {
    NumberText.padded(value, width, radix: 16)
  }

  // MARK: Reading

  /// Reads a Go string literal at the start of `text`: `"..."` with escapes, or `` `...` ``.
  ///
  /// - Returns: its value and how many bytes it takes; nil if there is none.
  public static func readLiteral(_ text: ArraySlice<UInt8>) -> (value: [UInt8], count: Int)? {
    guard let quote = text.first else { return nil }
    if quote == UInt8(ascii: "`") {
      guard let end = text.dropFirst().firstIndex(of: quote) else { return nil }
      let body = text[(text.startIndex + 1)..<end]
      return (body.filter { $0 != 13 }, end - text.startIndex + 1)
    }
    guard quote == UInt8(ascii: "\"") else { return nil }
    var value: [UInt8] = []
    var index = text.startIndex + 1
    while index < text.endIndex {
      let byte = text[index]
      if byte == quote { return (value, index - text.startIndex + 1) }
      if byte == 10 { return nil }
      if byte != UInt8(ascii: "\\") {
        value.append(byte)
        index += 1
        continue
      }
      guard let used = readEscape(text[(index + 1)...], into: &value) else { return nil }
      index += 1 + used
    }
    return nil
  }

  /// Reads what follows a backslash; returns how many bytes it takes.
  private static func readEscape(_ text: ArraySlice<UInt8>, into value: inout [UInt8]) -> Int? {
    guard let kind = text.first else { return nil }
    let simple: [UInt8: UInt8] = [
      UInt8(ascii: "a"): 7, UInt8(ascii: "b"): 8, UInt8(ascii: "f"): 12, UInt8(ascii: "n"): 10,
      UInt8(ascii: "r"): 13, UInt8(ascii: "t"): 9, UInt8(ascii: "v"): 11,
      UInt8(ascii: "\\"): 0x5c, UInt8(ascii: "\""): 0x22,
    ]
    if let byte = simple[kind] {
      value.append(byte)
      return 1
    }
    let hexWidths = [UInt8(ascii: "x"): 2, UInt8(ascii: "u"): 4, UInt8(ascii: "U"): 8]
    if let width = hexWidths[kind] {
      let digits = String(decoding: text.dropFirst().prefix(width), as: UTF8.self)
      guard digits.count == width, let number = UInt32(digits, radix: 16) else { return nil }
      if width == 2 {
        value.append(UInt8(truncatingIfNeeded: number))
      } else {
        guard let scalar = Unicode.Scalar(number) else { return nil }
        value += Array(String(Character(scalar)).utf8)
      }
      return 1 + width
    }
    let digits = String(decoding: text.prefix(3), as: UTF8.self)
    guard digits.utf8.count == 3, let byte = UInt8(digits, radix: 8) else { return nil }
    value.append(byte)
    return 3
  }
}

extension String {
  /// The text as Go's `%q` prints it.
  public var goQuoted: String { GoText.quote(self) }
}
