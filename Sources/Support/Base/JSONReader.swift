extension JSONValue {
  /// Parses one value that fills `text`; nil if it is not JSON or nests deeper than 64 levels.
  public init?(parsing text: String) {
    struct Malformed: Error {}
    var rest = Bytes(text.utf8)
    let reader = JSONReader<Malformed>(nextPiece: { exchange(&rest, with: []) }) { _, _ in
      Malformed()
    }
    guard let value = try? reader.value(levels: 64), (try? reader.hasDocument()) == false else {
      return nil
    }
    self = value
  }
}

private let stringBytesMax = 64 << 20
private let wordBytesMax = 64
private let byteOrderMark: Bytes = [0xef, 0xbb, 0xbf]

/// Reads JSON token by token, so that a document need not fit into memory.
public final class JSONReader<Failure: Error> {
  private let nextPiece: () throws(Failure) -> Bytes
  private let makeFailure: (_ problem: String, _ line: Int) -> Failure
  private var piece = Bytes()
  private var position = 0
  /// The line of the next byte.
  public private(set) var line = 1
  /// The line of the last token. If a brace is missing, this line is at fault and not the next.
  private var tokenLine = 1

  /// - Parameter nextPiece: returns no bytes at the end of the text.
  public init(
    nextPiece: @escaping () throws(Failure) -> Bytes,
    failure: @escaping (_ problem: String, _ line: Int) -> Failure
  ) {
    (self.nextPiece, makeFailure) = (nextPiece, failure)
  }

  public func failure(_ problem: String, line: Int? = nil) -> Failure {
    makeFailure(problem, line ?? tokenLine)
  }

  // MARK: - Structure

  /// Whether another document follows. Each may have a byte-order mark, as files are concatenated.
  public func hasDocument() throws(Failure) -> Bool {
    while try peekToken() == byteOrderMark[0] {
      for byte in byteOrderMark {
        guard try peek() == byte else { throw failure("this is not JSON", line: line) }
        position += 1
      }
    }
    tokenLine = line
    return try peek() != nil
  }

  public func isAt(_ token: Unicode.Scalar) throws(Failure) -> Bool {
    try peekToken() == UInt8(ascii: token)
  }

  /// - Parameter member: gets each member's name, and must read its value.
  public func object(_ member: (String) throws(Failure) -> Void) throws(Failure) {
    try list(from: "{", to: "}") { () throws(Failure) in
      let name = try string()
      guard try take(":") else { throw try unexpected("a colon") }
      try member(name)
    }
  }

  public func array(_ element: () throws(Failure) -> Void) throws(Failure) {
    try list(from: "[", to: "]", element)
  }

  private func list(
    from open: Unicode.Scalar, to close: Unicode.Scalar, _ item: () throws(Failure) -> Void
  ) throws(Failure) {
    guard try take(open) else { throw try unexpected("\(open)") }
    if try take(close) { return }
    repeat { try item() } while try take(",")
    guard try take(close) else { throw try unexpected("a comma or \(close)") }
  }

  // MARK: - Values

  /// Any value that nests no deeper than `levels`.
  fileprivate func value(levels: Int) throws(Failure) -> JSONValue {
    guard levels > 0 else { throw failure("the values nest too deeply") }
    switch try peekToken() {
    case UInt8(ascii: "{"):
      var members: [JSONValue.Member] = []
      try object { name throws(Failure) in
        members.append(.init(name, try value(levels: levels - 1)))
      }
      return .object(members)
    case UInt8(ascii: "["):
      var elements: [JSONValue] = []
      try array { () throws(Failure) in elements.append(try value(levels: levels - 1)) }
      return .array(elements)
    case UInt8(ascii: "\""): return .string(try string())
    case UInt8(ascii: "n"):
      guard try word() == "null" else { throw failure("this is not JSON") }
      return .null
    default:
      let text = try scalar()
      return Bool(text).map(JSONValue.bool) ?? .number(text)
    }
  }

  private func word() throws(Failure) -> String {
    var word = Bytes()
    while let byte = try peek(), !" \t\r\n,]}".utf8.contains(byte), word.count < wordBytesMax {
      word.append(byte)
      position += 1
    }
    return String(decoding: word, as: UTF8.self)
  }

  /// The text of a string, a number or a boolean.
  public func scalar() throws(Failure) -> String {
    if try isAt("\"") { return try string() }
    let text = try word()
    let isNumber = text.utf8.allSatisfy("+-.eE0123456789".utf8.contains) && Double(text) != nil
    guard isNumber || Bool(text) != nil else {
      throw failure("expected a number or a boolean, but found \(text.goQuoted)")
    }
    return text
  }

  public func string() throws(Failure) -> String {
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
      guard raw.count <= stringBytesMax else {
        throw failure("a string is longer than the limit of \(stringBytesMax >> 20) MiB")
      }
    }
    position += 1
    guard let text = String(validating: raw, as: UTF8.self) else {
      throw failure("the text is not UTF-8. Save the file as UTF-8")
    }
    guard hasEscapes else { return text }
    guard let decoded = Self.unescaped(raw) else {
      throw failure("a string has an invalid escape. Write a backslash as \\\\")
    }
    return decoded
  }

  /// Nil if an escape is invalid. So is half of a surrogate pair, because replacing it changes the data.
  private static func unescaped(_ raw: Bytes) -> String? {
    var (rest, text) = (raw[...], Bytes())
    func unit() -> UInt16? {
      let digits = String(decoding: rest.prefix(4), as: UTF8.self)
      rest = rest.dropFirst(4)
      return digits.count(where: \.isHexDigit) == 4 ? UInt16(digits, radix: 16) : nil
    }
    while let byte = rest.popFirst() {
      guard byte == UInt8(ascii: "\\"), let code = rest.popFirst() else {
        text.append(byte)
        continue
      }
      if let (_, plain) = zip(#""\/bfnrt"#.utf8, "\"\\/\u{8}\u{c}\n\r\t".utf8).first(where: {
        $0.0 == code
      }) {
        text.append(plain)
        continue
      }
      guard code == UInt8(ascii: "u"), var units = unit().map({ [$0] }) else { return nil }
      if UTF16.isLeadSurrogate(units[0]), rest.starts(with: "\\u".utf8) {
        rest = rest.dropFirst(2)
        units.append(unit() ?? 0)
      }
      guard let character = String(validating: units, as: UTF16.self) else { return nil }
      text += character.utf8
    }
    return String(decoding: text, as: UTF8.self)
  }

  // MARK: - Bytes

  private func peek() throws(Failure) -> UInt8? {
    if position == piece.count { (piece, position) = (try nextPiece(), 0) }
    return piece.isEmpty ? nil : piece[position]
  }

  private func peekToken() throws(Failure) -> UInt8? {
    var previous: UInt8 = 0
    while let byte = try peek() {
      guard byte == 0x20 || byte == 0x09 || byte == 0x0a || byte == 0x0d else { return byte }
      if byte == 0x0d || byte == 0x0a && previous != 0x0d { line += 1 }
      previous = byte
      position += 1
    }
    return nil
  }

  private func take(_ token: Unicode.Scalar) throws(Failure) -> Bool {
    guard try isAt(token) else { return false }
    position += 1
    tokenLine = line
    return true
  }

  private func unexpected(_ wanted: String) throws(Failure) -> Failure {
    let found =
      try peek() == nil
      ? "the end of the file"
      : GoText.quote(piece[position...].prefix(wordBytesMax).prefix { $0 != 0x0a })
    return failure("expected \(wanted), but found \(found)")
  }
}
