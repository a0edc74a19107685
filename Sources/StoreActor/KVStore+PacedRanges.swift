import ApusBase
import EtcdAPI

/// The rest of a long range, read as fast as its client takes it: the answer is never in memory as a whole.
///
/// gRPC tells a message's length before its first byte. So the rows are measured first, and once that length has left,
/// nothing may keep them from following.
final class PacedRange: PinnedRead {
  /// A range that has not ended with so much of an answer is paced.
  static let bytesMin = 512 << 10

  var cursor: RangeCursor
  /// What follows the last row.
  let ending: Bytes
  override var isPaced: Bool { true }

  init(_ range: LongRange, ending: Bytes) {
    cursor = range.cursor
    self.ending = ending
    super.init(id: range.id, revision: range.cursor.revision)
    reader = range.reader
  }
}

extension KVStore {
  // Measuring copies nothing, and of most keys it only looks at the index.
  private static let measuredVisits = 32 * sliceVisits
  private static let measuredRecords = 4 * sliceVisits
  // Each slice costs two handoffs between threads, so these are longer than other slices.
  private static let pacedVisits = 4 * sliceVisits
  private static let pacedBytes = 2 * sliceBytes
  /// Left of a slice's last piece, so that the row which goes beyond still fits, if it is an ordinary one.
  private static let pacedSpareBytes = 16 << 10

  /// One slice of finding out how long the answer will be. After the last the answer begins.
  ///
  /// - Returns: what goes on.
  func measure(_ read: LongRange) throws(KVError) -> LongRead {
    guard installing == nil else {
      // The snapshot may take the rows away: nothing is announced.
      (read.takesPieces, read.measuring) = (false, nil)
      return read
    }
    var rest = read.measuring.take() ?? read.cursor.measuring()
    guard try machine.kv.measure(&rest, visits: Self.measuredVisits, records: Self.measuredRecords)
    else {
      read.measuring = rest
      return read
    }
    let (beginning, ending) = machine.responseEncoder.frame(of: rest.result)
    let paced = PacedRange(read, ending: ending)
    // A page of an older revision would count all keys behind it once more.
    paced.cursor.knowCount(Int(rest.count))
    host.send(
      AnswerPieces(
        id: read.id, announces: beginning.count + rest.rowBytes + ending.count,
        pieces: [beginning] + paced.cursor.takeRows().pieces))
    return paced
  }

  /// Reads and sends a slice.
  ///
  /// - Returns: whether that was the last.
  func sendSlice(of read: PacedRange) -> Bool {
    // Its rows are about to be removed, so it cannot wait, and they do not fit in memory either.
    if overtakenReads.contains(read.id), isShortOfMemory {
      fail(read.id, .rangeOvertaken)
      return true
    }
    let isIntact = readsIntactValues(for: read) {
      machine.kv.run(
        &read.cursor, visits: Self.pacedVisits,
        bytes: Self.pacedBytes - Self.pacedSpareBytes)
    }
    guard isIntact else { return true }
    let isLast = read.cursor.isDone
    let pieces = read.cursor.takeRows().pieces + (isLast ? [read.ending] : [])
    guard !pieces.isEmpty else { return false }
    host.send(AnswerPieces(id: read.id, pieces: pieces, isLast: isLast))
    read.isReady = overtakenReads.contains(read.id)
    return isLast
  }
}

extension EtcdError {
  static let rangeOvertaken = EtcdError(
    .unavailable,
    "apus: the range's revision was removed before the client had read the response: try again")
}
