public import ApusBase

/// The values that a store refers to but cannot read, and their recovery from Raft entries.
///
/// A record keeps its key and the length and checksum of its value, which identify the put that wrote it.
public struct LostValues {
  private struct Identity: Hashable {
    let key: Bytes
    let byteCount: Int
    let checksum: UInt32
  }

  /// A record without its value.
  private struct Remainder {
    let revision: Revision
    let head: Bytes
    let tail: Bytes
  }

  private static let valueField = 5

  public private(set) var restoredCount = 0
  private let backend: Backend
  private var lost: [Identity: [Remainder]] = [:]
  private var batch = WriteBatch()

  /// Reads every long value of a store that no member is running on yet.
  public init(of backend: Backend) throws(BackendError) {
    self.backend = backend
    let files = backend.values.files
    var lost: [Identity: [Remainder]] = [:]
    try PinnedTransaction(backend.environment).scanStored(from: Revision(main: 0)) {
      revision, stored in
      guard let record = SeparatedRecord(stored), (try? files.value(at: record.place)) == nil,
        let fields = try? StoredKeyValue(parsing: record.fields)
      else { return true }
      let identity = Identity(
        key: Bytes(record.fields[fields.key]), byteCount: record.place.byteCount,
        checksum: record.place.checksum)
      let parts = record.parts(value: UnsafeRawBufferPointer(start: nil, count: 0))
      lost[identity, default: []].append(
        Remainder(revision: revision, head: Bytes(parts.head), tail: Bytes(parts.tail)))
      return true
    }
    self.lost = lost
    if !lost.isEmpty { try backend.recountValues() }
  }

  public var isEmpty: Bool { lost.isEmpty }

  /// Takes the value of a put if it is one that was lost.
  public mutating func take(key: Bytes, value: ArraySlice<UInt8>) {
    let identity = Identity(
      key: key, byteCount: value.count,
      checksum: value.withUnsafeBytes { CRC32C.extend(0, $0) })
    for remainder in lost.removeValue(forKey: identity) ?? [] {
      var writer = ProtobufWriter()
      writer.field(Self.valueField, value)
      batch.putRecord(
        remainder.revision, isTombstone: false, remainder.head + writer.bytes + remainder.tail)
    }
  }

  /// Writes the values that were found into the LMDB file, as complete records. A new value file could
  /// receive the number of the lost one, to which other records still refer.
  public mutating func commit() throws(BackendError) {
    guard !batch.isEmpty else { return }
    try backend.repair(batch)
    restoredCount += batch.count
    batch = WriteBatch()
  }
}
