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
  /// `1 key`, `1,200 keys`.
  public static func keys(_ count: Int) -> String {
    count == 1 ? "1 key" : "\(NumberText.grouped(count)) keys"
  }

  /// Sixteen digits.
  public static func lease(_ id: Int64) -> String { UInt64(bitPattern: id).paddedHex }

  /// Sixteen columns, blanks on the left.
  public static func paddedMember(_ id: UInt64) -> String { id.hex.padded(to: 16, .right) }

  /// `\x66\x6f`.
  public static func escaped(_ bytes: some Sequence<UInt8>) -> [UInt8] {
    bytes.flatMap { "\\x\(NumberText.padded($0, 2, radix: 16))".utf8 }
  }

  /// The whole percentage of `size` that is not in use; 0 for an empty database.
  public static func unusedPercent(inUse: Int64, size: Int64) -> Int64 {
    size > 0 ? 100 - inUse * 100 / size : 0
  }
}
