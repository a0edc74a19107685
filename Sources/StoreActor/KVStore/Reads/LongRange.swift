import ApusBase
import ApusScheduling

/// A range whose response is one message. A large one continues as a ``PacedRange`` if it can.
final class LongRange: LongRead {
  private let request: RangeOperation
  /// Whether the response can be sent in pieces before it is complete.
  private var takesPieces: Bool
  private var cursor: RangeCursor
  /// A second cursor that runs ahead to compute the response's length before streaming begins.
  private var measuring: RangeCursor?
  override var byteCount: Int { cursor.rows.byteCount }
  override var isPaced: Bool {
    measuring != nil || takesPieces && (cursor.isDone || byteCount >= pacedBytes)
  }

  init(id: UInt64, request: RangeOperation, takesPieces: Bool, cursor: RangeCursor) {
    self.request = request
    // A sorted range is not streamed, because measuring it first would sort it twice.
    self.takesPieces = takesPieces && RangeCursor.isPlain(request)
    self.cursor = cursor
    super.init(id: id)
  }

  override func withRange(_ body: (inout RangeCursor) -> Void) {
    if measuring == nil { body(&cursor) }
  }

  override func step(in store: StoreState) throws -> LongRead? {
    if isPaced, !cursor.isDone { return try measure(in: store) }
    guard try store.machine.kv.advance(&cursor, visits: Limits.sliceVisits, bytes: sliceBytes)
    else { return self }
    return finish(store.machine.responseEncoder.pieces(cursor.result), in: store)
  }

  override func restart(in store: StoreState) -> Bool {
    guard request.revision <= 0, let fresh = try? store.machine.kv.openRange(request) else {
      return false
    }
    (cursor, measuring) = (fresh, nil)
    return true
  }

  /// Measures the response's length for one time slice. Once the length is known, sends the
  /// beginning of the response and continues as a ``PacedRange``.
  private func measure(in store: StoreState) throws(KVError) -> LongRead {
    guard !store.isInstalling else {
      // The snapshot may remove the records, so the response's length must not be sent in advance.
      (takesPieces, measuring) = (false, nil)
      return self
    }
    var rest = measuring.take() ?? cursor.measuring()
    guard
      try store.machine.kv.measure(
        &rest, visits: Limits.measuringVisits, records: Limits.pacedSliceVisits)
    else {
      measuring = rest
      return self
    }
    let (beginning, ending) = store.machine.responseEncoder.frame(of: rest.result)
    // Reuse the count. A page at an older revision would otherwise count all following keys again.
    cursor.knowCount(Int(rest.count))
    let pieces = [beginning] + cursor.takeRows().pieces
    let paced = PacedRange(after: self, cursor: cursor, ending: ending)
    paced.send(pieces, announcing: beginning.count + rest.rowBytes + ending.count, in: store)
    return paced
  }
}

/// A range whose response is a stream of messages.
final class StreamedRange: LongRead {
  private var cursor: RangeCursor
  /// The number of key-value pairs in the next message, which may take several slices to read.
  private var partRows = 10
  private var hasSent = false
  override var byteCount: Int { cursor.rows.byteCount }
  override var isPaced: Bool { hasSent }

  init(id: UInt64, cursor: RangeCursor) {
    self.cursor = cursor
    super.init(id: id)
  }

  override func withRange(_ body: (inout RangeCursor) -> Void) { body(&cursor) }

  override func step(in store: StoreState) throws -> LongRead? {
    let missing = cursor.isPageFull ? .max : max(1, partRows - cursor.rows.count)
    let isLast = try store.machine.kv.advance(
      &cursor, visits: min(missing, Limits.sliceVisits), bytes: sliceBytes)
    // Kubernetes stops reading when its page is full, so the last rows wait for the count.
    guard isLast || !cursor.isPageFull else { return self }
    guard isLast || cursor.rows.count >= partRows || byteCount >= 2 * pacedBytes else {
      return self
    }
    let part = store.machine.responseEncoder.streamPart(cursor.result, isLast: isLast)
    _ = cursor.takeRows()
    send([part], isLast: isLast, in: store)
    (partRows, hasSent) = (min(partRows * 2, Limits.streamPartRows), true)
    return isLast ? nil : self
  }
}
