import ApusBase
import CApusIntrinsics
import RaftActor

/// The position of a record's value within a Raft entry.
struct ValueOrigin: Equatable, Sendable {
  let index: LogIndex
  let term: Term
  /// The offset in the entry's data.
  let offset: Int
}

extension WriteBatch {
  /// The search pattern for a value: the two length bytes before it, and its first 30 bytes.
  private static let probe = -2..<30

  /// Locates the records' large values in the entry that wrote them. It compares bytes, so a match
  /// is correct for any kind of request. It stops at the first miss to keep the search linear, and
  /// the remaining values are then copied to a value file.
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
