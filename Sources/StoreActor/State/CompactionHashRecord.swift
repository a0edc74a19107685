import ApusBase

/// What the file says of the newest compaction's hash.
///
/// Written when the hash is begun and when it is complete, which is before the compaction removes anything.
/// So one that goes on after a restart has the hash of one that was never interrupted.
struct CompactionHashRecord: Equatable, Sendable {
  let revision: Int64
  /// The limit of the compaction before.
  let previous: Int64
  /// Nil: begun, and everything is still there.
  var hash: UInt32?

  init(revision: Int64, previous: Int64, hash: UInt32? = nil) {
    self.revision = revision
    self.previous = previous
    self.hash = hash
  }

  /// Nil for bytes that are none.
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
