internal import FoundationEssentials

/// The content of a file that a person has saved.
public enum TextFile {
  public static let wrongEncoding =
    "the text is neither UTF-8, nor UTF-16 with a byte-order mark. Save it as UTF-8"

  public static func isUTF16(_ bytes: Bytes) -> Bool {
    bytes.starts(with: [0xFF, 0xFE]) || bytes.starts(with: [0xFE, 0xFF])
  }

  /// Returns nil for any other encoding, because a guess could turn one name into another.
  /// UTF-32, and UTF-16 without its mark, would decode to text that is full of NUL.
  public static func decode(_ bytes: Bytes) -> String? {
    // The library would drop the odd byte of a file that was cut short.
    if isUTF16(bytes), !bytes.count.isMultiple(of: 2) { return nil }
    let text = String(bytes: bytes, encoding: isUTF16(bytes) ? .utf16 : .utf8)
    return text?.utf8.contains(0) == false ? text : nil
  }
}
