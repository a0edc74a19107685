import ApusBase
import ApusCommandKit
import FoundationEssentials

/// Reads JSON token by token, because `get -w json` puts any number of keys into one document.
final class JSONScanner {
  private static let stringBytesMax = 64 << 20
  private static let wordBytesMax = 32
  private static let byteOrderMark: Bytes = [0xef, 0xbb, 0xbf]

  private let input: TextInput
  private let decoder = JSONDecoder()
  private var piece = Bytes()
  private var position = 0
  /// The line of the next byte.
  private(set) var line = 1
  /// The line of the last token. If a brace is missing, this line is at fault and not the next.
  private var tokenLine = 1

  init(_ input: TextInput) { self.input = input }

  func failure(_ problem: String, line: Int? = nil) -> CommandFailure {
    CommandFailure(
      CommandFailure.Code.invalidInput, "\(input.name), line \(line ?? tokenLine): \(problem)")
  }

  // MARK: - Structure

  /// Whether another document follows. Each may have a byte-order mark, as files are concatenated.
  func hasDocument() throws(CommandFailure) -> Bool {
    while try peekToken() == Self.byteOrderMark[0] {
      for byte in Self.byteOrderMark {
        guard try peek() == byte else { throw failure("this is not JSON", line: line) }
        position += 1
      }
    }
    tokenLine = line
    return try peek() != nil
  }

  func isAt(_ token: Unicode.Scalar) throws(CommandFailure) -> Bool {
    try peekToken() == UInt8(ascii: token)
  }

  /// - Parameter member: gets each member's name, and must read its value.
  func object(_ member: (String) throws(CommandFailure) -> Void) throws(CommandFailure) {
    try list(from: "{", to: "}") { () throws(CommandFailure) in
      let name = try string()
      guard try take(":") else { throw try unexpected("a colon") }
      try member(name)
    }
  }

  func array(_ element: () throws(CommandFailure) -> Void) throws(CommandFailure) {
    try list(from: "[", to: "]", element)
  }

  private func list(
    from open: Unicode.Scalar, to close: Unicode.Scalar, _ item: () throws(CommandFailure) -> Void
  ) throws(CommandFailure) {
    guard try take(open) else { throw try unexpected("\(open)") }
    if try take(close) { return }
    repeat { try item() } while try take(",")
    guard try take(close) else { throw try unexpected("a comma or \(close)") }
  }

  // MARK: - Values

  /// The text of a string, an integer or a boolean.
  func scalar() throws(CommandFailure) -> String {
    if try isAt("\"") { return try string() }
    var word = Bytes()
    while let byte = try peek(), !" \t\r\n,]}".utf8.contains(byte), word.count < Self.wordBytesMax {
      word.append(byte)
      position += 1
    }
    let text = String(decoding: word, as: UTF8.self)
    guard Double(text) != nil || Bool(text) != nil else {
      throw failure("expected a number or a boolean, but found \(GoText.quote(word))")
    }
    return text
  }

  func string() throws(CommandFailure) -> String {
    let (quote, backslash) = (UInt8(ascii: "\""), UInt8(ascii: "\\"))
    guard try take("\"") else { throw try unexpected("a string in double quotes") }
    var raw = Bytes()
    var hasEscapes = false
    while try peek() != quote {
      guard let byte = try peek(), byte != 0x0a, byte != 0x0d else {
        throw failure("a string has no closing quote. Write a line break in it as \\n")
      }
      guard byte >= 0x20 else {
        throw failure(
          "a string has the control character \(GoText.quote([byte])). Write it as \\u"
            + NumberText.padded(byte, 4, radix: 16))
      }
      if byte == backslash {
        hasEscapes = true
        raw.append(byte)
        position += 1
        if try peek() == nil { continue }
      }
      let end =
        piece[(position + 1)...].firstIndex { $0 == quote || $0 == backslash || $0 < 0x20 }
        ?? piece.count
      raw += piece[position..<end]
      position = end
      guard raw.count <= Self.stringBytesMax else {
        throw failure("a string is longer than the limit of \(Self.stringBytesMax >> 20) MiB")
      }
    }
    position += 1
    guard let text = String(validating: raw, as: UTF8.self) else {
      throw failure("the text is not UTF-8. Save the file as UTF-8")
    }
    guard hasEscapes else { return text }
    // JSONValue would replace half of a surrogate pair, and so change the data.
    guard let decoded = try? decoder.decode(String.self, from: Data([quote] + raw + [quote])) else {
      throw failure("a string has an invalid escape. Write a backslash as \\\\")
    }
    return decoded
  }

  // MARK: - Bytes

  private func peek() throws(CommandFailure) -> UInt8? {
    if position == piece.count { (piece, position) = (try input.nextPiece(), 0) }
    return piece.isEmpty ? nil : piece[position]
  }

  private func peekToken() throws(CommandFailure) -> UInt8? {
    var previous: UInt8 = 0
    while let byte = try peek() {
      guard byte == 0x20 || byte == 0x09 || byte == 0x0a || byte == 0x0d else { return byte }
      if byte == 0x0d || byte == 0x0a && previous != 0x0d { line += 1 }
      previous = byte
      position += 1
    }
    return nil
  }

  private func take(_ token: Unicode.Scalar) throws(CommandFailure) -> Bool {
    guard try isAt(token) else { return false }
    position += 1
    tokenLine = line
    return true
  }

  private func unexpected(_ wanted: String) throws(CommandFailure) -> CommandFailure {
    let found =
      try peek() == nil
      ? "the end of the file"
      : GoText.quote(piece[position...].prefix(Self.wordBytesMax).prefix { $0 != 0x0a })
    return failure("expected \(wanted), but found \(found)")
  }
}
