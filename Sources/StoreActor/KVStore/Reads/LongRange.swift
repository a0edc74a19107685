import ApusBase
import ApusScheduling

/// A range whose response is one message. A large one continues as a ``PacedRange`` if it can.
final class LongRange: LongRead {
  private let request: RangeOperation
  /// Its caller can take the response piece by piece.
  private var takesPieces: Bool
  private var cursor: RangeCursor
  /// Runs ahead of `cursor` to the end, before the range is paced.
  private var measuring: RangeCursor?
  override var byteCount: Int { takesPieces ? 0 : cursor.rows.byteCount }
  override var isPaced: Bool { takesPieces }

  init(id: UInt64, request: RangeOperation, takesPieces: Bool, cursor: RangeCursor) {
    self.request = request
    // What is sorted would be sorted twice.
    self.takesPieces = takesPieces && RangeCursor.isPlain(request)
    self.cursor = cursor
    super.init(id: id)
  }

  override func step(in store: StoreState) throws -> LongRead? {
    if takesPieces, cursor.rows.byteCount >= Limits.pacedRangeBytesMin {
      return try measure(in: store)
    }
    guard
      try store.machine.kv.advance(&cursor, visits: Limits.sliceVisits, bytes: Limits.sliceBytes)
    else { return self }
    store.answer(id, pieces: store.machine.responseEncoder.pieces(cursor.result))
    return nil
  }

  /// Begins again after a compaction has overtaken it, if its caller asked for no revision.
  func restart(in store: StoreState) -> Bool {
    guard request.revision <= 0, let fresh = try? store.machine.kv.openRange(request) else {
      return false
    }
    (cursor, measuring) = (fresh, nil)
    return true
  }

  /// One slice of finding out how long the response will be. After the last, the response begins.
  private func measure(in store: StoreState) throws(KVError) -> LongRead {
    guard !store.isInstalling else {
      // The snapshot may take the rows away, so their length must not be announced.
      (takesPieces, measuring) = (false, nil)
      return self
    }
    var rest = measuring.take() ?? cursor.measuring()
    guard
      try store.machine.kv.measure(
        &rest, visits: Limits.measuringVisits, records: Limits.measuringRecords)
    else {
      measuring = rest
      return self
    }
    let (beginning, ending) = store.machine.responseEncoder.frame(of: rest.result)
    // A page of an older revision would count all keys behind it once more.
    cursor.knowCount(Int(rest.count))
    store.host.send(
      AnswerPieces(
        id: id, announces: beginning.count + rest.rowBytes + ending.count,
        pieces: [beginning] + cursor.takeRows().pieces))
    return PacedRange(id: id, cursor: cursor, ending: ending, reader: reader)
  }
}

/// A range whose response is a stream of messages.
final class StreamedRange: LongRead {
  private var cursor: RangeCursor
  /// The rows of the next message, which may take several slices.
  private var partRows = 10
  override var isPaced: Bool { true }

  init(id: UInt64, cursor: RangeCursor) {
    self.cursor = cursor
    super.init(id: id)
  }

  override func step(in store: StoreState) throws -> LongRead? {
    let missing = cursor.isPageFull ? .max : max(1, partRows - cursor.rows.count)
    let isLast = try store.machine.kv.advance(
      &cursor, visits: min(missing, Limits.sliceVisits), bytes: Limits.sliceBytes)
    // Kubernetes stops reading when its page is full, so the last rows wait for the count.
    guard isLast || !cursor.isPageFull else { return self }
    guard isLast || cursor.rows.count >= partRows || cursor.rows.byteCount >= Limits.streamPartBytes
    else { return self }
    let part = store.machine.responseEncoder.streamPart(cursor.result, isLast: isLast)
    _ = cursor.takeRows()
    store.host.stream(id, part)
    partRows = min(partRows * 2, Limits.streamPartRows)
    isReady = false
    guard isLast else { return self }
    store.answer(id, pieces: [])
    return nil
  }
}
