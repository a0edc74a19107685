// The changes of `backup log`, for people and as JSON.

import ApusBackup
import ApusBase
import ApusCommandKit

/// A table that is printed while it is read, so a column widens when a longer cell arrives.
struct ChangeTable {
  private static let header = ["TIME", "REVISION", "USER", "OPERATION", "KEY"]

  /// Nil until the header is printed.
  private var widths: [Int]?

  mutating func lines(of changes: [KeyChange]) -> [String] {
    let rows = (widths == nil ? [Self.header] : []) + changes.map(\.cells)
    let needed = TextColumns(rows).widths
    let widths = zip(widths ?? needed, needed).map(max)
    self.widths = widths
    return rows.map { row in
      (zip(row.dropLast(), widths).map { $0.padded(to: $1) } + row.suffix(1)).joined(
        separator: "  ")
    }
  }
}

extension KeyChange {
  /// Keys are bytes. One that is not UTF-8 would be changed in a JSON string, so it is in Base64.
  var json: String {
    var object = JSONObject()
    object.string("time", TimeText.seconds(time))
    object.number("revision", revision)
    object.string("user", String(decoding: user, as: UTF8.self))
    object.string("operation", operationName)
    if let text = String(validating: key, as: UTF8.self) {
      object.string("key", text)
    } else {
      object.nonZero("keyBase64", bytes: key)
    }
    if case .leaseEnd(let lease) = operation { object.string("lease", Shown.lease(lease)) }
    return object.closed
  }

  fileprivate var cells: [String] {
    [
      TimeText.seconds(time), "\(revision)", user.isEmpty ? "-" : Self.cell(user), operationName,
      Self.cell(key),
    ]
  }

  private var operationName: String {
    switch operation {
    case .put: "put"
    case .delete: "delete"
    case .leaseEnd: "lease-end"
    }
  }

  /// Quotes what could be taken for another cell, another line, an empty cell or a control sequence.
  private static func cell(_ bytes: Bytes) -> String {
    let isPlain = bytes.allSatisfy { (0x21...0x7E).contains($0) && $0 != UInt8(ascii: "\"") }
    return isPlain && bytes != [UInt8(ascii: "-")]
      ? String(decoding: bytes, as: UTF8.self) : GoText.quote(bytes)
  }
}
