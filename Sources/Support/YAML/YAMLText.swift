/// The text of a YAML file, whatever encoding it was saved in.
public enum YAMLText {
  /// Decodes UTF-8, and UTF-16 or UTF-32 with the mark that YAML asks for (YAML 1.2, 5.2).
  ///
  /// - Throws: ``YAMLError`` that names the first line which is in no such encoding. To guess another one
  ///   would turn a name into another name.
  public static func decode(_ bytes: [UInt8]) throws(YAMLError) -> String {
    if let (encoding, markLength) = mark(of: bytes) {
      return try decode(bytes.dropFirst(markLength), encoding)
    }
    // YAML has no NUL; text of other encodings does.
    if bytes.contains(0) {
      throw characters("the text looks like UTF-16 without a byte-order mark; save it as UTF-8", 1)
    }
    if let text = String(validating: bytes, as: UTF8.self) { return text }
    let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
    let bad = lines.firstIndex { String(validating: $0, as: UTF8.self) == nil } ?? 0
    // The line is not quoted, because it may hold a password.
    throw characters("the line is not UTF-8; save the file as UTF-8", bad + 1)
  }

  private enum Encoding { case utf8, utf16(isBig: Bool), utf32(isBig: Bool) }

  private static func mark(of bytes: [UInt8]) -> (Encoding, length: Int)? {
    // The longer marks first: one of UTF-32 begins like one of UTF-16.
    if bytes.starts(with: [0xFF, 0xFE, 0, 0]) { return (.utf32(isBig: false), 4) }
    if bytes.starts(with: [0, 0, 0xFE, 0xFF]) { return (.utf32(isBig: true), 4) }
    if bytes.starts(with: [0xFF, 0xFE]) { return (.utf16(isBig: false), 2) }
    if bytes.starts(with: [0xFE, 0xFF]) { return (.utf16(isBig: true), 2) }
    return bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? (.utf8, 3) : nil
  }

  private static func decode(
    _ bytes: ArraySlice<UInt8>, _ encoding: Encoding
  ) throws(YAMLError) -> String {
    let text: String?
    switch encoding {
    case .utf8: return try decode(Array(bytes))
    case .utf16(let isBig):
      text = units(bytes, as: UInt16.self, isBig).flatMap { String(validating: $0, as: UTF16.self) }
    case .utf32(let isBig):
      text = units(bytes, as: UInt32.self, isBig).flatMap { String(validating: $0, as: UTF32.self) }
    }
    guard let text else {
      throw characters(
        "the text does not match the encoding of its byte-order mark; save the file as UTF-8", 1)
    }
    return text
  }

  /// Nil if the last one is cut off.
  private static func units<Unit: FixedWidthInteger & UnsignedInteger>(
    _ bytes: ArraySlice<UInt8>, as: Unit.Type, _ isBig: Bool
  ) -> [Unit]? {
    let width = MemoryLayout<Unit>.size
    guard bytes.count % width == 0 else { return nil }
    return stride(from: bytes.startIndex, to: bytes.endIndex, by: width).map { start in
      let unit = bytes[start..<start + width].reduce(Unit(0)) { $0 << 8 | Unit($1) }
      return isBig ? unit : unit.byteSwapped
    }
  }

  private static func characters(_ problem: String, _ line: Int) -> YAMLError {
    YAMLError(kind: .characters, problem: problem, line: line, context: nil)
  }
}
