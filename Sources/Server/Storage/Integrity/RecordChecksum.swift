import ApusBase

/// The checksums that follow every value in the LMDB database (format 3).
///
/// Each is a CRC-32C that starts from the table's number and covers the stored key, so a record does
/// not verify under another key or in another table. A record of the `key` table has two: one that
/// leaves out the client's value, and one over everything. The first tells whose value is damaged, so
/// that the key index can still be built.
struct RecordChecksum {
  private static let checksumBytes = 4

  /// The checksum of table and key.
  let seed: UInt32
  private let isOfKeyTable: Bool

  @inline(__always)
  init(_ bucket: BackendBucket, key: UnsafeRawBufferPointer) {
    seed = CRC32C.extend(UInt32(bucket.rawValue) + 1, key)
    isOfKeyTable = bucket == .key
  }

  /// For the record of a put.
  @inline(__always)
  init(_ revision: Revision) {
    self = RevisionKey.withBytes(revision) {
      RecordChecksum(.key, key: UnsafeRawBufferPointer(rebasing: $0[..<RevisionKey.byteCount]))
    }
  }

  @inline(__always) var trailerBytes: Int { (isOfKeyTable ? 2 : 1) * Self.checksumBytes }

  /// Writes `payload` and its checksums to `stored`, which has exactly their length.
  func seal(_ payload: UnsafeRawBufferPointer, into stored: UnsafeMutableRawBufferPointer) {
    stored.copyMemory(from: payload)
    let whole = CRC32C.extend(seed, payload)
    stored.storeBytes(
      of: whole.littleEndian, toByteOffset: stored.count - Self.checksumBytes, as: UInt32.self)
    guard isOfKeyTable else { return }
    let fields = Self.value(in: payload).map { checksum(of: payload, without: $0) } ?? whole
    stored.storeBytes(of: fields.littleEndian, toByteOffset: payload.count, as: UInt32.self)
  }

  /// The stored bytes without their checksums, not verified. Empty if there are too few.
  @inline(__always)
  func payload(of stored: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
    UnsafeRawBufferPointer(start: stored.baseAddress, count: max(0, stored.count - trailerBytes))
  }

  /// The checksum over everything, as it is stored.
  @inline(__always)
  func storedChecksum(of stored: UnsafeRawBufferPointer) -> UInt32? {
    guard stored.count >= trailerBytes else { return nil }
    return stored.littleEndian(UInt32.self, at: stored.count - Self.checksumBytes)
  }

  @inline(__always)
  func isIntact(_ stored: UnsafeRawBufferPointer) -> Bool {
    storedChecksum(of: stored) == CRC32C.extend(seed, payload(of: stored))
  }

  enum Verdict {
    case intact
    /// Key, revisions, version and lease are intact.
    case damagedValue
    case damaged
  }

  /// - Parameter skipsValue: the value is not read if the other fields are intact.
  @inline(__always)
  func verify(_ stored: UnsafeRawBufferPointer, skipsValue: Bool = false) -> Verdict {
    !skipsValue && isIntact(stored) ? .intact : verifyFields(stored, skipsValue: skipsValue)
  }

  private func verifyFields(_ stored: UnsafeRawBufferPointer, skipsValue: Bool) -> Verdict {
    guard isOfKeyTable, stored.count >= trailerBytes else { return .damaged }
    let payload = payload(of: stored)
    let value = Self.value(in: payload)
    let expected = stored.littleEndian(UInt32.self, at: payload.count)
    guard checksum(of: payload, without: value ?? 0..<0) == expected else {
      return skipsValue && isIntact(stored) ? .intact : .damaged
    }
    return skipsValue || value == nil ? .intact : .damagedValue
  }

  /// Nil for a record without a value of its own: a tombstone, or a ``SeparatedRecord``.
  private static func value(in payload: UnsafeRawBufferPointer) -> Range<Int>? {
    guard let value = try? StoredKeyValue(parsing: payload).value, !value.isEmpty else {
      return nil
    }
    return value
  }

  private func checksum(of payload: UnsafeRawBufferPointer, without value: Range<Int>) -> UInt32 {
    let head = CRC32C.extend(seed, UnsafeRawBufferPointer(rebasing: payload[..<value.lowerBound]))
    return CRC32C.extend(head, UnsafeRawBufferPointer(rebasing: payload[value.upperBound...]))
  }
}
