/// Protobuf fields written by hand, for the few messages that are on the hot path or must keep
/// exact bytes (Raft messages, log records, stored key-values). Everything else uses swift-protobuf.
public struct ProtobufWriter: Sendable {
  public private(set) var bytes: Bytes

  public init(reserving count: Int = 0) {
    bytes = []
    bytes.reserveCapacity(count)
  }

  /// Continues after what `bytes` holds already.
  public init(appendingTo bytes: consuming Bytes) { self.bytes = bytes }

  public mutating func varint(_ value: UInt64) {
    // Tags and most lengths are one byte long.
    if value < 0x80 { return bytes.append(UInt8(truncatingIfNeeded: value)) }
    FieldOutput.onStack({ $0.varint(value) }, use: { raw($0) })
  }

  /// A varint field, written even when zero.
  public mutating func field(_ number: Int, always value: UInt64) {
    varint(UInt64(number) << 3)
    varint(value)
  }

  /// A varint field, left out when zero (proto3).
  public mutating func field(_ number: Int, _ value: UInt64) {
    if value != 0 { field(number, always: value) }
  }

  /// A signed varint field (int64), left out when zero.
  public mutating func field(_ number: Int, signed value: Int64) {
    field(number, UInt64(bitPattern: value))
  }

  public mutating func field(_ number: Int, _ value: Bool) {
    if value { field(number, always: 1) }
  }

  /// A bytes, string or message field, written even when empty.
  public mutating func field(_ number: Int, always value: some Collection<UInt8>) {
    lengthPrefix(number, value.count)
    bytes.append(contentsOf: value)
  }

  /// A bytes or string field, left out when empty (proto3).
  public mutating func field(_ number: Int, _ value: some Collection<UInt8>) {
    if !value.isEmpty { field(number, always: value) }
  }

  // Arrays, which is what nearly all contents are, without the price of the general form: that one
  // is not specialised in other modules.

  /// A bytes, string or message field, written even when empty.
  public mutating func field(_ number: Int, always value: Bytes) {
    lengthPrefix(number, value.count)
    bytes.append(contentsOf: value)
  }

  /// A bytes or string field, left out when empty (proto3).
  public mutating func field(_ number: Int, _ value: Bytes) {
    if !value.isEmpty { field(number, always: value) }
  }

  /// Tag and length of a bytes field whose content the caller appends next with `raw`.
  public mutating func lengthPrefix(_ number: Int, _ count: Int) {
    varint(UInt64(number) << 3 | 2)
    varint(UInt64(count))
  }

  public mutating func raw(_ more: Bytes) { bytes.append(contentsOf: more) }

  public mutating func raw(_ more: UnsafeRawBufferPointer) { bytes.append(contentsOf: more) }

  /// Writes a number over four bytes that are there, big-endian.
  mutating func patch(_ value: UInt32, at offset: Int) {
    bytes.withUnsafeMutableBytes {
      $0.storeBytes(of: value.bigEndian, toByteOffset: offset, as: UInt32.self)
    }
  }

  /// Bytes that `varint(value)` takes.
  @inlinable
  public static func varintCount(_ value: UInt64) -> Int {
    value < 0x80 ? 1 : (70 - value.leadingZeroBitCount) / 7
  }
}

/// What is wrong with bytes that claim to be a protobuf message.
public enum ProtobufError: Error, Equatable, Sendable {
  case truncated
  case varintTooLong
  case badTag(UInt64)
  case wrongType(field: Int)
}

/// Reads the fields of one protobuf message in place.
///
///     var reader = ProtobufReader(buffer)
///     while let field = try reader.next() {
///       switch field.number {
///       case 1: index = try field.uint64()
///       default: break   // unknown fields are skipped
///       }
///     }
public struct ProtobufReader {
  @usableFromInline let start: UnsafeRawPointer?
  @usableFromInline let end: Int
  @usableFromInline var offset = 0

  @inlinable
  public init(_ buffer: UnsafeRawBufferPointer) {
    (start, end) = (buffer.baseAddress, buffer.count)
  }

  /// Reads a message that is only a part of `buffer`.
  @inlinable @inline(__always)
  public init(_ buffer: UnsafeRawBufferPointer, at range: Range<Int>) {
    precondition(range.lowerBound >= 0 && range.upperBound <= buffer.count, "outside the buffer")
    (start, end) = (buffer.baseAddress, range.upperBound)
    offset = range.lowerBound
  }

  public struct Field {
    @usableFromInline let tag: UInt64
    /// The value of a varint field, or the length of any other.
    @usableFromInline let value: UInt64
    /// The reader's buffer, and the offset at which the field ends.
    @usableFromInline let start: UnsafeRawPointer?
    @usableFromInline let end: Int

    @inlinable
    init(tag: UInt64, value: UInt64, start: UnsafeRawPointer?, end: Int) {
      (self.tag, self.value, self.start, self.end) = (tag, value, start, end)
    }

    @inlinable public var number: Int { Int(tag >> 3) }

    @inlinable @inline(__always)
    public func uint64() throws(ProtobufError) -> UInt64 {
      guard tag & 7 == 0 else { throw .wrongType(field: number) }
      return value
    }

    @inlinable @inline(__always)
    public func int64() throws(ProtobufError) -> Int64 { Int64(bitPattern: try uint64()) }

    @inlinable @inline(__always)
    public func bool() throws(ProtobufError) -> Bool { try uint64() != 0 }

    /// Where the content of a bytes, string or message field lies in the reader's buffer.
    @inlinable @inline(__always)
    public func range() throws(ProtobufError) -> Range<Int> {
      guard tag & 7 == 2 else { throw .wrongType(field: number) }
      return end &- Int(truncatingIfNeeded: value)..<end
    }

    /// The content of a bytes, string or message field; valid as long as the reader's buffer.
    @inlinable @inline(__always)
    public func buffer() throws(ProtobufError) -> UnsafeRawBufferPointer {
      let range = try range()
      return UnsafeRawBufferPointer(
        start: start?.advanced(by: range.lowerBound), count: range.count)
    }

    public func bytes() throws(ProtobufError) -> Bytes { Bytes(try buffer()) }
  }

  /// The value of one int64 field of a message; 0 if it is not there.
  public static func int64(_ number: Int, in message: UnsafeRawBufferPointer) throws(ProtobufError)
    -> Int64
  {
    var (reader, value) = (Self(message), Int64(0))
    while let field = try reader.next() {
      if field.number == number { value = try field.int64() }
    }
    return value
  }

  /// The next field, or nil at the end.
  @inlinable @inline(__always)
  public mutating func next() throws(ProtobufError) -> Field? {
    guard let start, offset < end else { return nil }
    let tagStart = offset
    let tag = try varint(in: start)
    // 29 bits are what a field number may have; other readers refuse what is larger, or longer, too.
    guard tag <= UInt64(UInt32.max), tag >> 3 > 0, offset &- tagStart <= 5 else {
      throw .badTag(tag)
    }
    // The wire types 0 (varint) and 2 (length-delimited) both continue with a varint.
    let value = tag & 0b101 == 0 ? try varint(in: start) : try Self.fixedLength(tag: tag)
    if tag & 7 != 0 {
      guard value <= UInt64(truncatingIfNeeded: end &- offset) else { throw .truncated }
      offset &+= Int(truncatingIfNeeded: value)
    }
    return Field(tag: tag, value: value, start: start, end: offset)
  }

  @usableFromInline
  static func fixedLength(tag: UInt64) throws(ProtobufError) -> UInt64 {
    switch tag & 7 {
    case 1: 8
    case 5: 4
    default: throw .badTag(tag)
    }
  }

  /// Everything that changes the reader is inlined, so that it can stay in registers.
  @inlinable @inline(__always)
  mutating func varint(in start: UnsafeRawPointer) throws(ProtobufError) -> UInt64 {
    var byte = try nextByte(in: start)
    // Tags and most lengths are one byte long.
    if byte < 0x80 { return byte }
    var (value, shift) = (byte & 0x7f, UInt64(7))
    repeat {
      byte = try nextByte(in: start)
      guard shift < 64 else { throw .varintTooLong }
      value |= (byte & 0x7f) &<< shift
      shift &+= 7
    } while byte >= 0x80
    return value
  }

  @inlinable @inline(__always)
  mutating func nextByte(in start: UnsafeRawPointer) throws(ProtobufError) -> UInt64 {
    guard offset < end else { throw .truncated }
    defer { offset &+= 1 }
    return UInt64(start.load(fromByteOffset: offset, as: UInt8.self))
  }
}
