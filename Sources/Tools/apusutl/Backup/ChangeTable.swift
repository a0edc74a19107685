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
    let text = String(validating: key, as: UTF8.self)
    let json: JSONValue = [
      "time": .string(TimeText.seconds(time)), "revision": .int(revision),
      "user": .string(String(decoding: user, as: UTF8.self)), "operation": .string(operationName),
      "key": text.map(JSONValue.string), "keyBase64": text == nil ? .base64(key) : nil,
    ]
    guard case .leaseEnd(let lease) = operation else { return json.goText }
    return json.appending(["lease": .string(Shown.lease(lease))]).goText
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
  static func cell(_ bytes: Bytes) -> String {
    let isPlain = bytes.allSatisfy { (0x21...0x7E).contains($0) && $0 != UInt8(ascii: "\"") }
    return isPlain && bytes != [UInt8(ascii: "-")]
      ? String(decoding: bytes, as: UTF8.self) : GoText.quote(bytes)
  }
}
