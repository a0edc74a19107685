public import Base

/// Changes of the store's tables, in order, that are committed together.
///
/// One arena holds all keys and values, so a batch costs no allocation per operation, and a copy of
/// the value shares the storage.
public struct WriteBatch: Sendable {
  struct Operation: Sendable {
    enum Kind: UInt8, Sendable { case put, delete, putRecord, removeRecord }

    let kind: Kind
    let bucket: BackendBucket
    let keyCount: UInt32
    let valueCount: UInt32
    /// Where the key starts in the arena; the value follows it.
    let offset: Int

    func parts(in arena: UnsafeRawBufferPointer) -> TableCursor.Entry {
      let keyEnd = offset + Int(keyCount)
      return (
        UnsafeRawBufferPointer(rebasing: arena[offset..<keyEnd]),
        UnsafeRawBufferPointer(rebasing: arena[keyEnd..<keyEnd + Int(valueCount)])
      )
    }
  }

  private(set) var operations: [Operation] = []
  private(set) var arena: Bytes = []
  private(set) var longestRecord = 0
  private(set) var removesRecords = false
  /// By ascending operation.
  var origins: [(operation: Int, origin: ValueOrigin)] = []

  public init() {}

  /// Reserves room for about as much as `other` holds: the next batch is often of that size.
  init(sizedLike other: WriteBatch) {
    operations.reserveCapacity(min(other.operations.count, 1 << 16))
    // To grow is to copy all of it; what is not touched takes no memory.
    arena.reserveCapacity(min(other.arena.count * 3 / 2, 16 << 20))
  }

  public var isEmpty: Bool { operations.isEmpty }
  public var count: Int { operations.count }
  /// Bytes of keys and values.
  public var byteCount: Int { arena.count }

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
    arena.append(contentsOf: record)
    longestRecord = max(longestRecord, record.count)
    operations.append(
      Operation(
        kind: .putRecord, bucket: .key, keyCount: UInt32(keyCount),
        valueCount: UInt32(record.count), offset: offset))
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

  /// A copy with other bytes for those records, tombstones aside, for which `replacement` has any.
  func replacingRecords(
    _ replacement: (UnsafeRawBufferPointer, ValueOrigin?) throws(BackendError) -> Bytes?
  ) throws(BackendError) -> WriteBatch {
    var result = WriteBatch()
    var origins = origins[...]
    try arena.withBuffer { (arena) throws(BackendError) in
      for (index, operation) in operations.enumerated() {
        let (key, value) = operation.parts(in: arena)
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
    arena.withUnsafeBytes { body(operation.parts(in: $0).value) }
  }
}
