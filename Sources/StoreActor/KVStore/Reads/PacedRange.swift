import ApusBase
import ApusScheduling
import EtcdAPI

/// The rest of a long range, read as fast as its client takes it, so that the response is never in
/// memory as a whole.
///
/// gRPC sends a message's length before its first byte. ``LongRange`` therefore measures the rows
/// first, and once that length has left, nothing may keep them from following.
final class PacedRange: PinnedRead {
  /// Left free in a slice's last piece, so that an ordinary row that goes beyond the slice still fits.
  private static let spareBytes = 16 << 10

  private var cursor: RangeCursor
  /// What follows the last row.
  private let ending: Bytes
  override var isPaced: Bool { true }

  init(id: UInt64, cursor: RangeCursor, ending: Bytes, reader: ClientIdentity) {
    self.cursor = cursor
    self.ending = ending
    super.init(id: id, revision: cursor.revision)
    self.reader = reader
  }

  override func step(in store: StoreState) throws -> LongRead? {
    // Its rows cannot wait for the client, and they do not fit in memory either.
    if isOvertaken, store.isShortOfMemory { throw EtcdError.rangeOvertaken }
    try readIntactValues(in: store) {
      store.machine.kv.run(
        &cursor, visits: Limits.pacedSliceVisits, bytes: Limits.pacedSliceBytes - Self.spareBytes)
    }
    let isLast = cursor.isDone
    let pieces = cursor.takeRows().pieces + (isLast ? [ending] : [])
    guard !pieces.isEmpty else { return self }
    store.host.send(AnswerPieces(id: id, pieces: pieces, isLast: isLast))
    isReady = isOvertaken
    return isLast ? nil : self
  }
}

extension EtcdError {
  static let rangeOvertaken = EtcdError(
    .unavailable,
    "apus: the range's revision was removed before the client had read the response: try again")
}
