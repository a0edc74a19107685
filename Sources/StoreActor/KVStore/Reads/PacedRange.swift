import ApusBase
import ApusScheduling
import EtcdAPI

/// Streams the rest of a large range as fast as the client reads it, so that the whole response is
/// never in memory.
///
/// gRPC sends a message's length first, so ``LongRange`` measures the response beforehand. Once the
/// length is sent, exactly those key-value pairs must follow.
final class PacedRange: PinnedRead {
  /// Space left free in a slice's last piece, so that a key-value pair of ordinary size that
  /// crosses the slice's limit still fits.
  private static let spareBytes = 16 << 10

  private var cursor: RangeCursor
  /// The encoded fields that follow the last key-value pair.
  private let ending: Bytes
  override var isPaced: Bool { true }
  override var byteCount: Int { cursor.rows.byteCount }
  override var sliceBytes: Int { pacedBytes - Self.spareBytes }

  init(after first: LongRead, cursor: RangeCursor, ending: Bytes) {
    self.cursor = cursor
    self.ending = ending
    super.init(id: first.id, revision: cursor.revision)
    (reader, account) = (first.reader, first.account)
  }

  override func withRange(_ body: (inout RangeCursor) -> Void) { body(&cursor) }

  override func step(in store: StoreState) throws -> LongRead? {
    // The records are about to be removed, and there is no memory to buffer them for the client.
    if isOvertaken, store.isShortOfMemory { throw EtcdError.rangeOvertaken }
    try store.machine.kv.intact {
      guard byteCount < sliceBytes else { return }
      store.machine.kv.run(&cursor, visits: Limits.pacedSliceVisits, bytes: sliceBytes)
    }
    let pieces = cursor.takeRows().pieces + (cursor.isDone ? [ending] : [])
    if !pieces.isEmpty { send(pieces, isLast: cursor.isDone, in: store) }
    if isOvertaken { isReady = true }
    return cursor.isDone ? nil : self
  }
}

extension EtcdError {
  static let rangeOvertaken = EtcdError(
    .unavailable,
    "apus: the range's revision was removed before the client had read the response: try again")
}
