import ApusBase
import ApusScheduling

/// A read that runs in time slices between batches. It is a class so that its partial result is
/// never copied.
class LongRead {
  let id: UInt64
  /// The request and caller that were authorized, and the auth revision at that time. Nil if no
  /// permission was checked.
  var authorization: (kind: StoreRead.Kind, caller: AuthCaller, revision: UInt64)?
  /// The client in whose fair queue it waits.
  var reader: ClientIdentity
  /// Whether the read can run as soon as it is scheduled.
  var isReady = true
  /// Whether the read is in a scheduling queue. Maintained by ``LongReadTurns``.
  var isInLine = false
  var isAtReader = false
  /// False once a compaction has restarted this read, because the next one could overtake it too
  /// while it waits for a reader thread.
  var usesReaders = true
  /// See ``StoreRead/account``.
  var account: Budget?
  /// What the response may hold beyond the limit, because the client could not ask for it again.
  var exemptBytes: Int { 0 }
  /// The ``MemoryBudget/pacedSliceBytes`` at its current step, and the rows that it reads in that.
  var pacedBytes = Limits.pacedSliceBytes
  var sliceBytes: Int { min(pacedBytes, Limits.sliceBytes) }
  /// The size of the rows that it holds.
  var byteCount: Int { 0 }
  /// Whether it has its first slice, and reads further ones only to replace what its client took.
  var isPaced: Bool { false }
  /// What it holds, in its account and among all unfinished reads. Kept by ``LongReadTurns``.
  var memory = Permit()
  var unfinished = Permit()

  init(id: UInt64) {
    self.id = id
    reader = .connection(id)
  }

  /// Sends a part of the response, and waits until the client has taken most of it.
  func send(_ pieces: [Bytes], announcing: Int? = nil, isLast: Bool = false, in store: StoreState) {
    let permit = SharedPermit(of: account, bytes: pieces.reduce(0) { $0 + $1.count })
    store.host.send(
      AnswerPieces(id: id, announces: announcing, pieces: pieces, isLast: isLast, permit: permit))
    isReady = false
  }

  /// Sends a response that was built as a whole, which is the last step.
  func finish(_ pieces: [Bytes], in store: StoreState) -> LongRead? {
    store.replies.permits.append(SharedPermit(of: account, bytes: byteCount))
    store.replies.append(StoreReply(id: id, pieces: pieces))
    return nil
  }

  /// Calls `body` with the range whose records it needs next, if there is one.
  func withRange(_ body: (inout RangeCursor) -> Void) {}

  /// What its next slice reads of the history, unless that was asked for before.
  func takeLoad() -> ReaderJob? { nil }

  /// Begins again at the current revision after a compaction, unless the request names an older one.
  func restart(in store: StoreState) -> Bool { false }

  /// Reads one slice.
  ///
  /// - Returns: the read that continues the work; nil once the response has been sent.
  func step(in store: StoreState) throws -> LongRead? {
    preconditionFailure("a subclass must override this")
  }
}

/// A transaction that only reads.
final class LongTxn: LongRead {
  private let request: Txn
  private var cursor: ReadOnlyTxnCursor

  override var byteCount: Int { cursor.byteCount }

  init(id: UInt64, request: Txn, cursor: ReadOnlyTxnCursor) {
    self.request = request
    self.cursor = cursor
    super.init(id: id)
  }

  override func withRange(_ body: (inout RangeCursor) -> Void) { cursor.withRange(body) }

  override func restart(in store: StoreState) -> Bool {
    guard let fresh = try? store.machine.kv.openReadOnlyTxn(request) else { return false }
    cursor = fresh
    return true
  }

  override func step(in store: StoreState) throws -> LongRead? {
    guard try store.machine.kv.advance(&cursor, visits: Limits.sliceVisits, bytes: sliceBytes)
    else { return self }
    return finish(store.machine.responseEncoder.pieces(cursor.result), in: store)
  }
}
