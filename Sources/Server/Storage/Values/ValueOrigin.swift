import ApusBase
import CApusIntrinsics
import RaftActor

/// Where in an entry of the log a record's value stands.
struct ValueOrigin: Equatable, Sendable {
  let index: LogIndex
  let term: Term
  /// In the entry's data.
  let offset: Int
}

extension WriteBatch {
  /// A value is looked for by the two bytes of length before it and its own first ones.
  private static let probe = -2..<30

  /// Looks for the long values of records in the entry that has made them. By their bytes, so that what is found is
  /// right whatever the request was. After a miss the rest is written again, which keeps the search linear.
  mutating func noteOrigin(_ entry: Entry, of indexes: ArraySlice<Int32>) {
    var start = 0
    for index in indexes.lazy.map(Int.init) {
      let operation = operations[index]
      let value = withValue(of: operation) {
        SeparatedRecord.value(of: $0, atLeast: EntryPlaces.longBytes)
      }
      guard let value else { continue }
      let offset = withValue(of: operation) { record in
        entry.data.withUnsafeBytes { Self.find(value, of: record, in: $0, from: start) }
      }
      guard let offset else { return }
      origins.append((index, ValueOrigin(index: entry.index, term: entry.term, offset: offset)))
      start = offset + value.count
    }
  }

  private static func find(
    _ value: Range<Int>, of record: UnsafeRawBufferPointer, in data: UnsafeRawBufferPointer,
    from start: Int
  ) -> Int? {
    guard let base = data.baseAddress,
      let wanted = record.baseAddress?.advanced(by: value.lowerBound),
      let found = apus_find(
        base + start, data.count - start, wanted + probe.lowerBound, probe.count)
    else { return nil }
    let offset = found - base - probe.lowerBound
    let candidate = UnsafeRawBufferPointer(rebasing: data[offset...].prefix(value.count))
    return candidate.compare(UnsafeRawBufferPointer(rebasing: record[value])) == 0 ? offset : nil
  }
}
