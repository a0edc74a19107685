/// When the ranges inside a transaction that writes are read. What it writes is the same in any case.
public enum TxnReads: Sendable {
  /// In the step that applies it.
  case atOnce
  /// Never, because no client at this member waits for the response.
  case skipped
  /// Ranges with more than `keys` keys, or with large values, are read later in time slices, at the
  /// revision that they would have seen.
  case later(keys: Int)
}

/// An applied transaction, and the ranges of its response that are still to be read.
///
/// The ranges are pinned to their revisions, so later writes do not affect them. A compaction must
/// wait for them rather than fail them, because the transaction's writes cannot be undone.
public struct DeferredTxn: Sendable {
  private let result: TxnResult
  /// Where the answers of `reads` belong, in order: positions from the outermost transaction inwards.
  private let places: [[Int]]
  public var reads: ReadOnlyTxnCursor
  /// The size of those that are for `prev_kv`.
  let previousBytes: Int

  init(_ result: TxnResult, _ reader: TxnReader) {
    self.result = result
    places = reader.places
    previousBytes = reader.previousSizes.reduce(0, +)
    reads = ReadOnlyTxnCursor(
      revision: result.revision, succeeded: result.succeeded, rest: reader.cursors.reversed())
  }

  /// The whole answer, once `reads` are done.
  public var answer: TxnResult {
    var answer = result
    for (place, response) in zip(places, reads.responses) { answer.set(response, at: place[...]) }
    return answer
  }
}

extension TxnResult {
  fileprivate mutating func set(_ response: OperationResult, at place: ArraySlice<Int>) {
    guard let position = place.first else { return }
    switch (responses[position], response) {
    case (.txn(var nested), _):
      nested.set(response, at: place.dropFirst())
      responses[position] = .txn(nested)
    case (.put(let put), .range(let old)):
      responses[position] = .put(
        PutResult(revision: put.revision, previous: old.rows.records.first))
    case (.deleteRange(let delete), .range(let old)):
      responses[position] = .deleteRange(
        DeleteRangeResult(
          revision: delete.revision, deleted: delete.deleted, previous: old.rows.records))
    default: responses[position] = response
    }
  }
}

/// What running a transaction remembers for its ranges.
struct TxnReader {
  let reads: TxnReads
  /// Puts and deletes on the taken path that are still to be run.
  var writesLeft = 0
  var readsAfterWrite = false
  /// The keys of all those writes, in order. Empty unless a range may stand between two of them.
  var writtenKeys: [KeyRange] = []
  /// The bytes that each cursor for `prev_kv` will read.
  var previousSizes: [Int] = []
  private(set) var places: [[Int]] = []
  private(set) var cursors: [RangeCursor] = []

  init(_ reads: TxnReads) { self.reads = reads }

  func willWrite(in range: KeyRange) -> Bool {
    writtenKeys.suffix(writesLeft).contains { $0.contains(range.start) || range.contains($0.start) }
  }

  mutating func put(off cursor: RangeCursor, at place: [Int]) {
    cursors.append(cursor)
    places.append(place)
  }
}
