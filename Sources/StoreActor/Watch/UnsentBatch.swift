import ApusBase

/// The part of a batch whose deferred previous values its stream has yet to get.
struct UnsentBatch {
  struct Identity: Hashable {
    let list: UInt64
    let start: Int
  }

  private(set) var events: ArraySlice<WatchEvent>
  /// A higher receipt shows that the batch has been sent.
  let receipt: Int
  private let listNumber: UInt64?
  private var isOvertaken = false

  init(_ batch: WatchBatch, receipt: Int) {
    (events, listNumber, self.receipt) = (batch.events[...], batch.listNumber, receipt)
  }

  /// Batches with the same identity have the same events.
  var identity: Identity? { listNumber.map { Identity(list: $0, start: events.startIndex) } }

  /// Returns true for the first compaction that would remove some of its values.
  mutating func overtake(byCompactionAt revision: Int64) -> Bool {
    guard !isOvertaken, let first = events.first else { return false }
    isOvertaken = first.revision.main <= revision
    return isOvertaken
  }

  /// Drops the events before a slice that the stream has asked for.
  ///
  /// - Returns: false if the slice belongs to another batch.
  mutating func advance(to slice: ArraySlice<WatchEvent>) -> Bool {
    let start = slice.startIndex
    guard events.indices.contains(start), events[start] === slice.first else { return false }
    events = events[start...]
    return true
  }
}
