// JSON as Go's encoding/json writes it.

import ApusBase

/// One JSON object under construction. Members keep their order; those named `nonZero` are left out
/// when they say nothing.
public struct JSONObject {
  private var text = "{"

  public init() {}

  public var closed: String { text + "}" }
  public var isEmpty: Bool { text == "{" }

  public mutating func raw(_ name: String, _ value: String) {
    if text != "{" { text += "," }
    text += "\"\(name)\":\(value)"
  }

  public mutating func number(_ name: String, _ value: some BinaryInteger) {
    raw(name, "\(value)")
  }
  public mutating func bool(_ name: String, _ value: Bool) { raw(name, value ? "true" : "false") }
  public mutating func string(_ name: String, _ value: String) { raw(name, JSON.string(value)) }

  public mutating func nonZero(_ name: String, _ value: some BinaryInteger) {
    if value != 0 { number(name, value) }
  }

  public mutating func nonZero(_ name: String, _ value: Bool) {
    if value { bool(name, true) }
  }

  public mutating func nonZero(_ name: String, _ value: String) {
    if !value.isEmpty { string(name, value) }
  }

  /// Base64.
  public mutating func nonZero(_ name: String, bytes: some Collection<UInt8>) {
    if !bytes.isEmpty { raw(name, JSON.base64(bytes)) }
  }

  public mutating func nonZero(_ name: String, array: [String]) {
    if !array.isEmpty { raw(name, JSON.array(array)) }
  }
}

public enum JSON {
  public static func array(_ items: [String]) -> String {
    "[" + items.joined(separator: ",") + "]"
  }

  public static func string(_ text: String) -> String { JSONText.string(text, .html) }

  /// Quoted standard base64 with padding.
  public static func base64(_ bytes: some Collection<UInt8>) -> String {
    let alphabet = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/".utf8)
    let source = Array(bytes)
    var text: [UInt8] = [UInt8(ascii: "\"")]
    text.reserveCapacity((source.count + 2) / 3 * 4 + 2)
    for start in stride(from: 0, to: source.count, by: 3) {
      let group = source[start..<min(start + 3, source.count)]
      var bits: UInt32 = 0
      for byte in group { bits = bits << 8 | UInt32(byte) }
      bits <<= UInt32(3 - group.count) * 8
      for digit in 0..<4 {
        let index = Int(bits >> UInt32(18 - 6 * digit) & 63)
        text.append(digit <= group.count ? alphabet[index] : UInt8(ascii: "="))
      }
    }
    text.append(UInt8(ascii: "\""))
    return String(decoding: text, as: UTF8.self)
  }
}
