import ApusBase
import ApusScheduling

/// A read that goes on between batches. It is a class, so that what it has read is never copied.
class LongRead {
  let id: UInt64
  /// What was allowed, and under which revision of users and roles; nil if nobody was asked.
  var authorization: (kind: StoreRead.Kind, caller: AuthCaller, revision: UInt64)?
  /// The client in whose fair queue it waits.
  var reader: ClientIdentity
  /// It waits for nothing but its turn.
  var isReady = true
  /// Kept by ``LongReadTurns``.
  var isInLine = false
  var isPostponed = false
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

  /// Reads one slice.
  ///
  /// - Returns: the read that continues the work; nil once the response has been sent.
  func step(in store: StoreState) throws -> LongRead? {
    preconditionFailure("a subclass must override this")
  }
}

/// A transaction that only reads.
final class LongTxn: LongRead {
  private var cursor: ReadOnlyTxnCursor

  override var byteCount: Int { cursor.byteCount }

  init(id: UInt64, cursor: ReadOnlyTxnCursor) {
    self.cursor = cursor
    super.init(id: id)
  }

  override func step(in store: StoreState) throws -> LongRead? {
    guard
      try store.machine.kv.advance(&cursor, visits: Limits.sliceVisits, bytes: Limits.sliceBytes)
    else { return self }
    store.answer(id, pieces: store.machine.responseEncoder.pieces(cursor.result))
    return nil
  }
}
