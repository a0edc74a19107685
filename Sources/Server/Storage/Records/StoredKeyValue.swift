public import ApusBase

/// The fields of a stored mvccpb.KeyValue, located inside its encoded bytes.
public struct StoredKeyValue: Equatable, Sendable {
  public private(set) var key = 0..<0
  public private(set) var createRevision: Int64 = 0
  public private(set) var modRevision: Int64 = 0
  public private(set) var version: Int64 = 0
  public private(set) var value = 0..<0
  public private(set) var lease: LeaseID = 0

  /// Reads the fields; unknown ones are skipped.
  @inline(__always)
  public init(parsing record: UnsafeRawBufferPointer) throws(ProtobufError) {
    var reader = ProtobufReader(record)
    while let field = try reader.next() {
      switch field.number {
      case 1: key = try field.range()
      case 2: createRevision = try field.int64()
      case 3: modRevision = try field.int64()
      case 4: version = try field.int64()
      case 5: value = try field.range()
      case 6: lease = try field.int64()
      default: break
      }
    }
  }

  /// Reads a record that this store wrote or has checked at start.
  public init(_ record: Bytes) {
    self = record.withUnsafeBytes { Self(trusted: $0) }
  }

  /// Reads a record that this store wrote or has checked at start.
  public init(trusted record: UnsafeRawBufferPointer) {
    do {
      try self.init(parsing: record)
    } catch {
      preconditionFailure("a stored key-value has become unreadable: \(error)")
    }
  }

  // MARK: - Encoding

  /// A mvccpb.KeyValue with fields ascending and zeros left out, as etcd stores it.
  public static func encode(
    key: UnsafeRawBufferPointer, createRevision: Int64 = 0, modRevision: Int64 = 0,
    version: Int64 = 0, value: UnsafeRawBufferPointer = .init(start: nil, count: 0),
    lease: LeaseID = 0
  ) -> Bytes {
    let most = key.count + value.count + 2 * 11 + 4 * 11
    return FieldOutput.make(atMost: most) { output in
      output.bytes(1, key)
      output.integer(2, createRevision)
      output.integer(3, modRevision)
      output.integer(4, version)
      output.bytes(5, value)
      output.integer(6, lease)
    }
  }

  public static func encode(
    key: Bytes, createRevision: Int64 = 0, modRevision: Int64 = 0, version: Int64 = 0,
    value: Bytes = [], lease: LeaseID = 0
  ) -> Bytes {
    key.withUnsafeBytes { key in
      value.withUnsafeBytes { value in
        encode(
          key: key, createRevision: createRevision, modRevision: modRevision, version: version,
          value: value, lease: lease)
      }
    }
  }

  /// A tombstone's record: the key alone.
  public static func encodeTombstone(key: Bytes) -> Bytes { encode(key: key) }

  /// What a watcher is told about a deletion: the key and the revision of the deletion.
  public static func encodeDeletion(key: Bytes, at main: Int64) -> Bytes {
    encode(key: key, modRevision: main)
  }
}
