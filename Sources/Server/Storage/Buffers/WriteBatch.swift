public import ApusBase

/// Changes of the store's tables, in order, that are committed together.
///
/// One arena holds all keys and short values, so a batch costs no allocation per operation, and a copy of
/// the value shares the storage.
public struct WriteBatch: Sendable {
  struct Operation: Sendable {
    enum Kind: UInt8, Sendable { case put, delete, putRecord, removeRecord }

    let kind: Kind
    let bucket: BackendBucket
    let keyCount: UInt32
    let valueCount: UInt32
    /// The value's index in `longRecords`, or -1 if it follows the key in the arena.
    var long: Int32 = -1
    /// Where the key starts in the arena.
    let offset: Int
  }

  /// From this size on, retaining a record's array is cheaper than copying it into the arena.
  private static let longBytes = 2 << 10

  private(set) var operations: [Operation] = []
  private var arena: Bytes = []
  private var longRecords: [Bytes] = []
  private var longByteCount = 0
  private(set) var longestRecord = 0
  private(set) var removesRecords = false
  /// The Raft entries that large values came from, ordered by operation.
  var origins: [(operation: Int, origin: ValueOrigin)] = []

  public init() {}

  /// Reserves room for about as much as `other` holds: the next batch is often of that size.
  init(sizedLike other: WriteBatch) {
    operations.reserveCapacity(min(other.operations.count, 1 << 16))
    // Reserve generously, because growing copies the whole arena and untouched pages use no memory.
    arena.reserveCapacity(min(other.arena.count * 3 / 2, 16 << 20))
  }

  public var isEmpty: Bool { operations.isEmpty }
  public var count: Int { operations.count }
  /// Bytes of keys and values.
  public var byteCount: Int { arena.count + longByteCount }

  /// - Precondition: not for the `key` table, which has `putRecord`.
  public mutating func put(_ bucket: BackendBucket, _ key: Bytes, _ value: Bytes) {
    precondition(bucket != .key, "records of the key table are written with putRecord")
    add(.put, bucket, key, value)
  }

  public mutating func delete(_ bucket: BackendBucket, _ key: Bytes) {
    precondition(bucket != .key, "records of the key table are removed with removeRecord")
    add(.delete, bucket, key, [])
  }

  /// Writes a record of the `key` table. Fastest when revisions ascend.
  public mutating func putRecord(_ revision: Revision, isTombstone: Bool, _ record: Bytes) {
    let offset = arena.count
    RevisionKey.append(revision, isTombstone: isTombstone, to: &arena)
    let keyCount = arena.count - offset
    let isLong = record.count >= Self.longBytes
    if isLong {
      longRecords.append(record)
      longByteCount += record.count
    } else {
      arena.append(contentsOf: record)
    }
    longestRecord = max(longestRecord, record.count)
    operations.append(
      Operation(
        kind: .putRecord, bucket: .key, keyCount: UInt32(keyCount),
        valueCount: UInt32(record.count), long: isLong ? Int32(longRecords.count - 1) : -1,
        offset: offset))
  }

  /// Removes the record at `revision`, ordinary or tombstone; absence is no error.
  public mutating func removeRecord(_ revision: Revision) {
    removesRecords = true
    let offset = arena.count
    RevisionKey.append(revision, isTombstone: true, to: &arena)
    operations.append(
      Operation(
        kind: .removeRecord, bucket: .key, keyCount: UInt32(arena.count - offset), valueCount: 0,
        offset: offset))
  }

  /// Returns a copy in which each record is replaced by the result of `replacement`, unless that is
  /// nil. Tombstones are not replaced.
  func replacingRecords(
    _ replacement: (UnsafeRawBufferPointer, ValueOrigin?) throws(BackendError) -> Bytes?
  ) throws(BackendError) -> WriteBatch {
    var result = WriteBatch()
    var origins = origins[...]
    for (index, operation) in operations.enumerated() {
      try withParts(of: operation) { (key, value) throws(BackendError) in
        let origin = origins.first?.operation == index ? origins.removeFirst().origin : nil
        if operation.kind == .putRecord, key.count == RevisionKey.byteCount,
          let other = try replacement(value, origin)
        {
          result.add(.putRecord, .key, key, other)
        } else {
          result.add(operation.kind, operation.bucket, key, value)
        }
      }
    }
    return result
  }

  private mutating func add(
    _ kind: Operation.Kind, _ bucket: BackendBucket, _ key: some Collection<UInt8>,
    _ value: some Collection<UInt8>
  ) {
    operations.append(
      Operation(
        kind: kind, bucket: bucket, keyCount: UInt32(key.count), valueCount: UInt32(value.count),
        offset: arena.count))
    arena.append(contentsOf: key)
    arena.append(contentsOf: value)
  }

  func withValue<Result>(
    of operation: Operation, _ body: (UnsafeRawBufferPointer) -> Result
  ) -> Result {
    withParts(of: operation) { body($1) }
  }

  func withParts<Result, Failure>(
    of operation: Operation,
    _ body: (_ key: UnsafeRawBufferPointer, _ value: UnsafeRawBufferPointer) throws(Failure) ->
      Result
  ) throws(Failure) -> Result {
    try arena.withBuffer { (arena) throws(Failure) in
      let end = operation.offset + Int(operation.keyCount)
      let key = UnsafeRawBufferPointer(rebasing: arena[operation.offset..<end])
      guard operation.long >= 0 else {
        return try body(key, .init(rebasing: arena[end..<end + Int(operation.valueCount)]))
      }
      return try longRecords[Int(operation.long)].withBuffer { (value) throws(Failure) in
        try body(key, value)
      }
    }
  }
}
