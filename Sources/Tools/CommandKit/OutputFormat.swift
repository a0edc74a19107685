// The forms of output.

import ApusBase

public enum OutputFormat: String, Sendable {
  case simple, json, fields, table
  case protobuf
}

/// Bytes under construction: keys and values are printed as they are.
public struct TextBuffer {
  public private(set) var bytes: [UInt8] = []

  public init() {}

  public mutating func line(_ text: String) {
    bytes += Array(text.utf8)
    bytes.append(10)
  }

  public mutating func line(_ raw: some Sequence<UInt8>) {
    bytes += raw
    bytes.append(10)
  }
}

extension [UInt8] {
  public init(line text: String) {
    self = RawText.bytes(text) + [10]
  }
}

/// Numbers and bytes as etcdctl shows them.
public enum Shown {
  public static func hex(_ id: UInt64) -> String { String(id, radix: 16) }

  /// `1 key`, `1,200 keys`.
  public static func keys(_ count: Int) -> String {
    count == 1 ? "1 key" : "\(NumberText.grouped(count)) keys"
  }

  /// Sixteen digits.
  public static func lease(_ id: Int64) -> String { padded(UInt64(bitPattern: id), with: "0") }

  /// Sixteen columns, blanks on the left.
  public static func paddedMember(_ id: UInt64) -> String { padded(id, with: " ") }

  private static func padded(_ id: UInt64, with filler: String) -> String {
    let digits = hex(id)
    return String(repeating: filler, count: 16 - digits.count) + digits
  }

  /// `\x66\x6f`.
  public static func escaped(_ bytes: some Sequence<UInt8>) -> [UInt8] {
    bytes.flatMap { byte -> [UInt8] in
      let digits = String(byte, radix: 16)
      return Array("\\x\(digits.count == 1 ? "0" : "")\(digits)".utf8)
    }
  }

  /// The text with Go's escapes for control characters, bidirectional overrides and invalid bytes,
  /// any of which could rewrite what a terminal shows.
  public static func printable(_ text: String) -> String {
    var result = ""
    for scalar in text.unicodeScalars {
      if (" "..."~").contains(scalar) {
        result.unicodeScalars.append(scalar)
      } else {
        result.unicodeScalars += GoText.quote(String(scalar)).unicodeScalars.dropFirst().dropLast()
      }
    }
    return result
  }

  /// The whole percentage of `size` that is not in use; 0 for an empty database.
  public static func unusedPercent(inUse: Int64, size: Int64) -> Int64 {
    size > 0 ? 100 - inUse * 100 / size : 0
  }
}
