import ApusBase
import ApusScheduling

/// A read that goes on between batches. References, so that what was read is never copied.
class LongRead {
  let id: UInt64
  /// What was allowed, and under which revision of users and roles; nil if nobody was asked.
  var permit: (kind: StoreRead.Kind, caller: AuthCaller, revision: UInt64)?
  /// With whose reads it takes turns.
  var reader: ClientIdentity
  /// It waits for nothing but its turn.
  var isReady = true
  /// Kept by ``LongReadTurns``.
  var isInLine = false
  /// Of an answer that grows until it is complete.
  var byteCount: Int { 0 }
  /// Whether the response is sent while it is read, instead of being built as a whole.
  var isPaced: Bool { false }
  /// The memory that is set aside for it. Kept by ``LongReadTurns``.
  var memory = Permit()

  init(id: UInt64) {
    self.id = id
    reader = .connection(id)
  }
}

final class LongRange: LongRead {
  let request: RangeOperation
  /// Its caller takes the answer as it is made: see ``PacedRange``.
  var takesPieces: Bool
  var cursor: RangeCursor
  /// Runs ahead of `cursor` to the end, before the range is paced.
  var measuring: RangeCursor?
  override var byteCount: Int { takesPieces ? 0 : cursor.rows.byteCount }
  override var isPaced: Bool { takesPieces }

  init(id: UInt64, request: RangeOperation, takesPieces: Bool, cursor: RangeCursor) {
    self.request = request
    // What is sorted would be sorted twice.
    self.takesPieces = takesPieces && RangeCursor.isPlain(request)
    self.cursor = cursor
    super.init(id: id)
  }
}

/// A transaction that only reads.
final class LongTxn: LongRead {
  var cursor: ReadOnlyTxnCursor

  override var byteCount: Int { cursor.byteCount }

  init(id: UInt64, cursor: ReadOnlyTxnCursor) {
    self.cursor = cursor
    super.init(id: id)
  }
}

/// A range that is answered in parts.
final class StreamedRange: LongRead {
  var cursor: RangeCursor
  /// Rows of the next part.
  var rows = 10
  override var isPaced: Bool { true }

  init(id: UInt64, cursor: RangeCursor) {
    self.cursor = cursor
    super.init(id: id)
  }
}

final class LongHash: LongRead {
  var cursor: HashCursor
  /// Of what the store holds now, not what a compaction has left.
  let isComputed: Bool
  let startedAt = Instant.now

  init(id: UInt64, cursor: HashCursor, isComputed: Bool) {
    self.cursor = cursor
    self.isComputed = isComputed
    super.init(id: id)
  }
}
