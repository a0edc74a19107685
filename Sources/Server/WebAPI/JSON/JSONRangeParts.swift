import ApusBase

/// Joins the parts of a long range into one JSON object, so that the response is never in memory as
/// a whole.
///
/// Each part is a `RangeResponse` of its own. The first has the header and rows, the last has the
/// count and perhaps rows, and those between have only rows.
enum JSONRangeParts {
  private static let rowsBegin = Bytes("{\"kvs\":[".utf8)
  private static let rowsEnd = Bytes("]}".utf8)

  /// Returns what the JSON of a part contributes to the whole.
  static func text(of part: Bytes, isFirst: Bool) -> Bytes {
    // Only the last part has a field behind the rows, and no such field is a list.
    let text = part.suffix(rowsEnd.count) == rowsEnd[...] ? part.dropLast(rowsEnd.count) : part[...]
    if isFirst { return Bytes(text) }
    guard text.starts(with: rowsBegin) else { return Bytes("],".utf8) + text.dropFirst() }
    return Bytes(",".utf8) + text.dropFirst(rowsBegin.count)
  }
}
