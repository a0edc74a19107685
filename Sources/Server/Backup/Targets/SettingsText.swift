import ApusBase

/// The text of a file that holds secrets. Errors never quote it.
enum SettingsText {
  private static let bytesMax = 1 << 20

  static func read(_ path: String) throws(SystemCallError) -> Bytes {
    try WholeFile.read(path, bytesMax: bytesMax)
  }

  static func token(in path: String, named name: String) throws(TargetError) -> String {
    let bytes: Bytes
    do { bytes = try read(path) } catch {
      throw TargetError(.refused, "cannot read the \(name): \(error)")
    }
    return try lines(bytes, of: path).joined().withoutOuterBlanks
  }

  static func lines(_ bytes: Bytes, of path: String) throws(TargetError) -> [Substring] {
    guard let text = TextFile.decode(bytes) else {
      throw TargetError(.invalid, "\(path): \(TextFile.wrongEncoding)")
    }
    return text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
  }
}

extension StringProtocol {
  var withoutOuterBlanks: String {
    var rest = drop(while: \.isWhitespace)
    while rest.last?.isWhitespace == true { rest = rest.dropLast() }
    return String(rest)
  }

  /// Without outer blanks, and without a pair of quotes inside them.
  var unquoted: String {
    let text = withoutOuterBlanks
    let isQuoted = text.count > 1 && text.first == text.last && ["\"", "'"].contains(text.first)
    return isQuoted ? String(text.dropFirst().dropLast()) : text
  }

  /// The texts before and after the first separator, without their outer blanks.
  func cut(at separator: Character) -> (String, String)? {
    firstIndex(of: separator).map {
      (self[..<$0].withoutOuterBlanks, self[index(after: $0)...].withoutOuterBlanks)
    }
  }

  /// Whether the text is not empty and has only ASCII letters, digits and the given characters.
  func isAlphanumeric(or others: String) -> Bool {
    !isEmpty && allSatisfy { $0.isASCIIAlphanumeric || others.contains($0) }
  }
}

extension Character {
  var isASCIIAlphanumeric: Bool { isASCII && (isLetter || isNumber) }
}
