import ApusActors
import ApusBase
import ApusScheduling
public import EtcdAPI
import SwiftProtobuf

extension KVStore {
  /// Keys or records that one slice looks at: a quarter of a millisecond.
  static let sliceVisits = 250
  static let sliceBytes = 256 << 10
  private static let streamRowsMax = 10_000
  private static let streamPartBytes = 1 << 20

  /// Moves one long read on by a slice.
  func advanceLongReads() {
    guard let read = longReads.takeNext() else { return }
    do {
      try authorizeAgain(read)
      guard read.byteCount <= settings.memory.responseBytesMax else {
        throw EtcdError.responseExceedsMemory
      }
      if let rest = try advance(read) { longReads.add(rest) } else { endLongRead(read.id) }
    } catch KVError.compacted where restart(read) {
      longReads.add(read)
    } catch {
      fail(read.id, EtcdError(catching: error))
      endLongRead(read.id)
    }
  }

  func endLongRead(_ id: UInt64) {
    longReads.remove(id)
    overtakenReads.remove(id)
  }

  /// A read of the current state that compaction has overtaken begins again: its caller asked for no
  /// revision that could be compacted.
  private func restart(_ read: LongRead) -> Bool {
    guard let read = read as? LongRange, read.request.revision <= 0,
      let cursor = try? machine.kv.openRange(read.request)
    else { return false }
    (read.cursor, read.measuring) = (cursor, nil)
    return true
  }

  /// - Returns: what goes on; nil if the read is answered.
  private func advance(_ read: LongRead) throws -> LongRead? {
    switch read {
    case let read as PinnedRead: guard advancePinned(read) else { return read }
    case let read as LongRange
    where read.takesPieces && read.cursor.rows.byteCount >= PacedRange.bytesMin:
      return try measure(read)
    case let read as LongRange:
      guard
        try machine.kv.advance(
          &read.cursor, visits: Self.sliceVisits, bytes: Self.sliceBytes)
      else { return read }
      answer(read.id, machine.responseEncoder.pieces(read.cursor.result))
    case let read as LongTxn:
      guard
        try machine.kv.advance(
          &read.cursor, visits: Self.sliceVisits, bytes: Self.sliceBytes)
      else { return read }
      answer(read.id, machine.responseEncoder.pieces(read.cursor.result))
    case let read as StreamedRange:
      guard try advanceStreamed(read) else { return read }
      answer(read.id, [])
    case let read as LongHash:
      if !read.isComputed, let hash = compactionHashes.hash(at: read.cursor.revision) {
        answer(read.id, [try message(hash)])
        return nil
      }
      _ = try machine.kv.advance(&read.cursor, records: Self.sliceVisits)
      guard let result = read.cursor.result else { return read }
      host.measured(.hashedRevision(took: Instant.now - read.startedAt))
      answer(read.id, [try message(result)])
    default: preconditionFailure("a long read of unknown kind")
    }
    return nil
  }

  /// A part may take several slices.
  private func advanceStreamed(_ read: StreamedRange) throws -> Bool {
    let missing = max(1, read.rows - read.cursor.rows.count)
    let isLast = try machine.kv.advance(
      &read.cursor, visits: min(missing, Self.sliceVisits), bytes: Self.sliceBytes)
    let rows = read.cursor.rows
    guard isLast || rows.count >= read.rows || rows.byteCount >= Self.streamPartBytes else {
      return false
    }
    let part = machine.responseEncoder.streamPart(read.cursor.result, isLast: isLast)
    _ = read.cursor.takeRows()
    host.stream(read.id, part)
    read.rows = min(read.rows * 2, Self.streamRowsMax)
    read.isReady = false
    return isLast
  }

  /// The client has taken most of what was sent.
  func continueRead(id: UInt64) {
    if let read = longReads[id] { longReads.resume(read) }
  }

  func answer(_ id: UInt64, _ pieces: [Bytes]) {
    replies.append(StoreReply(id: id, pieces: pieces))
  }

  func message(_ hash: KeyValueHash) throws -> Bytes {
    try Etcdserverpb_HashKVResponse.with {
      $0.header = machine.header()
      $0.hash = hash.hash
      $0.compactRevision = hash.compactRevision
      $0.hashRevision = hash.revision
    }.serializedBytes()
  }
}

extension EtcdError {
  public static let responseExceedsMemory = EtcdError(
    .resourceExhausted,
    "apus: the response is too large for this member's memory: paginate the range request with a "
      + "limit, or raise --memory-budget")
}
