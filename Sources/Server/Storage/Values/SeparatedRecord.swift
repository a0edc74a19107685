import ApusBase

/// The location of a value in a value file.
struct ValuePlace: Equatable, Sendable {
  static let offsetMax = Int(UInt32.max)

  var file: ValueFile.Number
  var offset: Int
  var byteCount: Int
  /// CRC-32C of the value.
  var checksum: UInt32

  /// Whether these mapped bytes can be read, and are the value.
  @inline(__always)
  func matches(_ value: UnsafeRawBufferPointer) -> Bool {
    MappedFaults.isReadable(value) && CRC32C.extend(0, value) == checksum
  }
}

/// The form in which the `key` table stores a record whose value is in a value file: the value's
/// location, followed by the other fields.
struct SeparatedRecord {
  /// Begins with a wire type that no protobuf message has, so that readers of format 1 refuse it. Ends with the
  /// format's number.
  private static let mark: UInt32 = 0x02_53_41_07
  private static let headerBytes = 22
  /// Small enough to fit in an LMDB leaf, so that larger records are ruled out by their size
  /// without reading their overflow pages.
  private static let bytesMax = 1_536
  private static let valueTag: UInt8 = 5 << 3 | 2

  var place: ValuePlace
  /// An mvccpb.KeyValue without a value.
  let fields: UnsafeRawBufferPointer
  /// Bytes of `fields` that stand before the value.
  private let headCount: Int

  /// Nil for a record that is stored whole.
  @inline(__always)
  init?(_ stored: UnsafeRawBufferPointer) {
    guard stored.count >= Self.headerBytes, stored.count <= Self.bytesMax,
      stored.littleEndian(UInt32.self, at: 0) == Self.mark
    else { return nil }
    place = ValuePlace(
      file: stored.littleEndian(UInt32.self, at: 4),
      offset: Int(stored.littleEndian(UInt32.self, at: 8)),
      byteCount: Int(stored.littleEndian(UInt32.self, at: 12)),
      checksum: stored.littleEndian(UInt32.self, at: 16))
    headCount = Int(stored.littleEndian(UInt16.self, at: 20))
    fields = UnsafeRawBufferPointer(rebasing: stored[Self.headerBytes...])
    guard headCount <= fields.count else { return nil }
  }

  /// The record, byte for byte as it was.
  @inline(__always)
  func parts(value: UnsafeRawBufferPointer) -> RecordParts {
    RecordParts(
      head: UnsafeRawBufferPointer(rebasing: fields[..<headCount]),
      value: value,
      tail: UnsafeRawBufferPointer(rebasing: fields[headCount...]))
  }

  /// Extends a CRC-32C by the whole record, using the stored checksum of its value.
  func extend(_ crc: UInt32) -> UInt32 {
    let edges = parts(value: UnsafeRawBufferPointer(start: nil, count: 0))
    let head = withUnsafeTemporaryAllocation(byteCount: 16, alignment: 1) { buffer in
      var output = FieldOutput(buffer)
      output.lengthPrefix(5, place.byteCount)
      let prefix = UnsafeRawBufferPointer(rebasing: buffer[..<Self.prefixCount(place.byteCount)])
      return CRC32C.extend(CRC32C.extend(crc, edges.head), prefix)
    }
    let value = CRC32C.extend(head, byteCount: place.byteCount, checksum: place.checksum)
    return CRC32C.extend(value, edges.tail)
  }

  func encoded() -> Bytes {
    Self.encode(place, head: fields[..<headCount], tail: fields[headCount...])
  }

  /// An mvccpb.KeyValue without its value, from a record that is stored in either way.
  static func fields(ofStored stored: UnsafeRawBufferPointer) -> Bytes {
    if let record = SeparatedRecord(stored) { return Bytes(record.fields) }
    guard let fields = try? StoredKeyValue(parsing: stored) else { return Bytes(stored) }
    return StoredKeyValue.encode(
      key: UnsafeRawBufferPointer(rebasing: stored[fields.key]),
      createRevision: fields.createRevision, modRevision: fields.modRevision,
      version: fields.version, lease: fields.lease)
  }

  // MARK: - From a whole record

  /// Returns the range of a record's value if it can be separated: it has at least `bytesMin`
  /// bytes, and the record can be reassembled exactly.
  static func value(of record: UnsafeRawBufferPointer, atLeast bytesMin: Int) -> Range<Int>? {
    guard record.count > bytesMin, let value = try? StoredKeyValue(parsing: record).value,
      value.count >= bytesMin, headerBytes + record.count - value.count <= bytesMax,
      // If the tag is not here, the length is not a minimal varint and could not be reproduced.
      record[value.lowerBound - prefixCount(value.count)] == valueTag
    else { return nil }
    return value
  }

  static func encode(
    _ record: UnsafeRawBufferPointer, without value: Range<Int>, at place: ValuePlace
  ) -> Bytes {
    encode(
      place, head: record[..<(value.lowerBound - prefixCount(value.count))],
      tail: record[value.upperBound...])
  }

  /// `record` as it would be stored if its value lay at the file and offset that `stored` names.
  /// The rest of `stored` may be damaged.
  static func encode(
    _ record: UnsafeRawBufferPointer, placedLike stored: UnsafeRawBufferPointer
  ) -> Bytes? {
    guard stored.count >= headerBytes, let value = value(of: record, atLeast: 1) else { return nil }
    let place = ValuePlace(
      file: stored.littleEndian(UInt32.self, at: 4),
      offset: Int(stored.littleEndian(UInt32.self, at: 8)), byteCount: value.count,
      checksum: CRC32C.extend(0, UnsafeRawBufferPointer(rebasing: record[value])))
    return encode(record, without: value, at: place)
  }

  private static func encode(
    _ place: ValuePlace, head: Slice<UnsafeRawBufferPointer>, tail: Slice<UnsafeRawBufferPointer>
  ) -> Bytes {
    var bytes: Bytes = []
    bytes.reserveCapacity(headerBytes + head.count + tail.count)
    bytes.appendLittleEndian(mark)
    bytes.appendLittleEndian(place.file)
    bytes.appendLittleEndian(UInt32(place.offset))
    bytes.appendLittleEndian(UInt32(place.byteCount))
    bytes.appendLittleEndian(place.checksum)
    bytes.appendLittleEndian(UInt16(head.count))
    bytes.append(contentsOf: UnsafeRawBufferPointer(rebasing: head))
    bytes.append(contentsOf: UnsafeRawBufferPointer(rebasing: tail))
    return bytes
  }

  /// Tag and length.
  private static func prefixCount(_ valueCount: Int) -> Int {
    1 + ProtobufWriter.varintCount(UInt64(valueCount))
  }
}
