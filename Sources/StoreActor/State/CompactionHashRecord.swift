import ApusBase

/// The stored state of the newest compaction's hash.
///
/// It is written when hashing begins and when it completes, both before the compaction removes
/// anything. So a compaction that resumes after a restart has the same hash as an uninterrupted
/// one.
struct CompactionHashRecord: Equatable, Sendable {
  let revision: Int64
  /// The revision of the previous compaction.
  let previous: Int64
  /// Nil while hashing is unfinished, in which case no record has been removed yet.
  var hash: UInt32?

  init(revision: Int64, previous: Int64, hash: UInt32? = nil) {
    self.revision = revision
    self.previous = previous
    self.hash = hash
  }

  /// Returns nil if the bytes are not a valid record.
  init?(decoding bytes: UnsafeRawBufferPointer) {
    guard bytes.count == 16 || bytes.count == 20 else { return nil }
    revision = Int64(bigEndian: bytes.loadUnaligned(as: Int64.self))
    previous = Int64(bigEndian: bytes.loadUnaligned(fromByteOffset: 8, as: Int64.self))
    if bytes.count == 20 {
      hash = UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: 16, as: UInt32.self))
    }
  }

  var encoded: Bytes {
    let limits =
      UInt64(bitPattern: revision).bigEndianBytes + UInt64(bitPattern: previous).bigEndianBytes
    return limits + (hash.map { withUnsafeBytes(of: $0.bigEndian) { Bytes($0) } } ?? [])
  }
}
