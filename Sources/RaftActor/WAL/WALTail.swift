import ApusBase
import Glibc

/// Where the readable records of the last segment end, and what follows them.
struct WALTail {
  let segment: WALSegmentName
  /// End of the last good record: where the next one goes.
  let offset: Int
  /// Running checksum there.
  let crc: UInt32
  /// End of the last byte that is not zero; `offset` when the rest is clean.
  let dirtyEnd: Int
  /// Why the bytes after `offset` are not valid records. Nil if they are all zero.
  let tornReason: String?
  let fileBytes: Int
}

extension WALTail {
  private static let sectorBytes = 512

  /// Decides whether a last segment that stopped being readable may be cut off there.
  ///
  /// A power cut leaves any subset of the sectors of what was not synced. Cutting is right for
  /// that, and only for that: a record that was acknowledged must never vanish silently.
  /// - Parameters:
  ///   - step: why reading stopped at `offset`; not a record.
  ///   - holeStart: from here on, `bytes` are known to be zero.
  ///   - mark: how far the log is known to be synced, if that is known.
  ///   - unsyncedBytesMax: the most a writer leaves unsynced.
  /// - Throws: `WALError.corrupt`, or `endsEarly` if more than that was synced already.
  static func judge(
    _ step: WALRecordStep, in bytes: UnsafeRawBufferPointer, holeStart: Int, offset: Int,
    crc: UInt32,
    segment: WALSegmentName, directory: String, mark: SyncedMark?, unsyncedBytesMax: Int
  ) throws(WALError) -> WALTail {
    let path = directory + "/" + segment.name
    let dirtyEnd = max(offset, endOfContent(UnsafeRawBufferPointer(rebasing: bytes[..<holeStart])))
    if let mark, mark.sequence > segment.sequence {
      throw .endsEarly(
        file: directory,
        reason:
          "segment \(mark.sequence) was in use, but the last segment found is \(segment.sequence)")
    }
    let verdict = verdict(step, in: bytes, offset: offset, dirtyEnd: dirtyEnd)
    if let mark, mark.sequence == segment.sequence, offset < mark.offset {
      let reason = verdict.reason ?? "the log ends here"
      let synced = "but it was synced up to \(mark.offset)"
      guard verdict.mayBeTorn, chainedRecord(in: bytes, after: offset, before: dirtyEnd) == nil
      else { throw .corrupt(file: path, offset: offset, reason: "\(reason), \(synced)") }
      throw .endsEarly(file: path, reason: "\(reason) at offset \(offset), \(synced)")
    }
    guard let reason = verdict.reason else {
      return WALTail(
        segment: segment, offset: offset, crc: crc, dirtyEnd: offset, tornReason: nil,
        fileBytes: bytes.count)
    }
    guard verdict.mayBeTorn else { throw .corrupt(file: path, offset: offset, reason: reason) }
    // The sectors of an unsynced batch reach the disk in any order, so valid records may follow a
    // hole within that batch. Without a synced mark the batch's extent is unknown, so no such
    // record is tolerated.
    let tolerated = mark == nil || verdict.isBeyondFile ? 0 : unsyncedBytesMax
    let follower = chainedRecord(in: bytes, after: offset, before: dirtyEnd)
    if let follower, follower >= offset + tolerated {
      throw .corrupt(
        file: path, offset: offset, reason: "\(reason), but valid records follow at \(follower)")
    }
    return WALTail(
      segment: segment, offset: offset, crc: crc, dirtyEnd: dirtyEnd, tornReason: reason,
      fileBytes: bytes.count)
  }

  private struct Verdict {
    var reason: String?
    var mayBeTorn = true
    var isBeyondFile = false
  }

  private static func verdict(
    _ step: WALRecordStep, in bytes: UnsafeRawBufferPointer, offset: Int, dirtyEnd: Int
  ) -> Verdict {
    switch step {
    case .record: preconditionFailure("reading goes on after a good record")
    case .end:
      return dirtyEnd == offset
        ? Verdict() : Verdict(reason: "unexpected data after a zero length field")
    case .beyondFile(let reason): return Verdict(reason: reason, isBeyondFile: true)
    case .invalid(let reason, nil):
      // The write stopped inside the length field.
      return Verdict(reason: reason, mayBeTorn: dirtyEnd < offset + 8)
    case .invalid(let reason, let frame?):
      let stoppedInside = dirtyEnd < frame.upperBound
      return Verdict(
        reason: reason,
        mayBeTorn: stoppedInside || hasZeroSector(bytes, offset + 8..<frame.upperBound)
      )
    }
  }

  /// Whether `range` has only zeros within at least one of the sectors that it touches.
  private static func hasZeroSector(_ bytes: UnsafeRawBufferPointer, _ range: Range<Int>) -> Bool {
    var start = range.lowerBound
    while start < range.upperBound {
      let end = min(range.upperBound, (start / sectorBytes + 1) * sectorBytes)
      if bytes[start..<end].allSatisfy({ $0 == 0 }) { return true }
      start = end
    }
    return false
  }

  static func endOfContent(_ bytes: UnsafeRawBufferPointer) -> Int {
    var end = bytes.count
    // Skip large blocks first, because most of a segment may be unwritten preallocated space.
    while end >= zeroBlockBytes, isZero(bytes[end - zeroBlockBytes..<end]) { end -= zeroBlockBytes }
    while end >= 8, bytes.loadUnaligned(fromByteOffset: end - 8, as: UInt64.self) == 0 { end -= 8 }
    while end > 0, bytes[end - 1] == 0 { end -= 1 }
    return end
  }

  private static let zeroBlockBytes = 64 << 10

  /// Every byte equals the one before it, and the first is zero.
  private static func isZero(_ part: Slice<UnsafeRawBufferPointer>) -> Bool {
    guard let start = UnsafeRawBufferPointer(rebasing: part).baseAddress else { return true }
    return part.first == 0 && memcmp(start, start + 1, part.count - 1) == 0
  }

  /// The first frame behind `offset` whose checksum is confirmed by the frame after it.
  private static func chainedRecord(
    in bytes: UnsafeRawBufferPointer, after offset: Int, before end: Int
  ) -> Int? {
    for candidate in stride(from: offset + 8, to: end, by: 8) {
      guard case .record(let first) = WALRecordScanner.frame(in: bytes, at: candidate) else {
        continue
      }
      var scanner = WALRecordScanner(bytes, from: candidate + first.frameBytes, crc: first.crc)
      if case .record(let second) = scanner.next(), !second.data.isEmpty { return candidate }
    }
    return nil
  }
}
