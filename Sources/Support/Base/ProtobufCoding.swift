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
    FieldOutput.onStack({ $0.longVarint(value) }, use: { raw($0) })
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
  @usableFromInline let count: Int
  @usableFromInline var offset = 0

  @inlinable
  public init(_ buffer: UnsafeRawBufferPointer) {
    (start, count) = (buffer.baseAddress, buffer.count)
  }

  public struct Field {
    public let number: Int
    @usableFromInline let value: Value

    @usableFromInline
    enum Value {
      case varint(UInt64)
      case fixed
      case bytes(UnsafeRawBufferPointer)
    }

    @inlinable
    init(tag: UInt64, _ value: Value) {
      number = Int(tag >> 3)
      self.value = value
    }

    @inlinable
    public func uint64() throws(ProtobufError) -> UInt64 {
      guard case .varint(let value) = value else { throw .wrongType(field: number) }
      return value
    }

    public func int64() throws(ProtobufError) -> Int64 { Int64(bitPattern: try uint64()) }

    public func bool() throws(ProtobufError) -> Bool { try uint64() != 0 }

    /// The content of a bytes, string or message field; valid as long as the reader's buffer.
    @inlinable
    public func buffer() throws(ProtobufError) -> UnsafeRawBufferPointer {
      guard case .bytes(let value) = value else { throw .wrongType(field: number) }
      return value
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
    guard offset < count else { return nil }
    let tagStart = offset
    let tag = try varint()
    // 29 bits are what a field number may have; other readers refuse what is larger, or longer, too.
    guard tag <= UInt64(UInt32.max), tag >> 3 > 0, offset &- tagStart <= 5 else {
      throw .badTag(tag)
    }
    if tag & 7 == 2 { return Field(tag: tag, .bytes(try take(varint()))) }
    if tag & 7 == 0 { return Field(tag: tag, .varint(try varint())) }
    try skipFixed(tag: tag)
    return Field(tag: tag, .fixed)
  }

  @usableFromInline
  mutating func skipFixed(tag: UInt64) throws(ProtobufError) {
    switch tag & 7 {
    case 1: _ = try take(8)
    case 5: _ = try take(4)
    default: throw .badTag(tag)
    }
  }

  @inlinable @inline(__always)
  mutating func take(_ length: UInt64) throws(ProtobufError) -> UnsafeRawBufferPointer {
    guard let start, length <= UInt64(count &- offset) else { throw .truncated }
    defer { offset &+= Int(length) }
    return UnsafeRawBufferPointer(start: start + offset, count: Int(length))
  }

  @inlinable @inline(__always)
  mutating func varint() throws(ProtobufError) -> UInt64 {
    // Tags and most lengths are one byte long.
    guard let first = byte(at: offset), first < 0x80 else { return try longVarint() }
    offset &+= 1
    return first
  }

  @usableFromInline
  mutating func longVarint() throws(ProtobufError) -> UInt64 {
    var value: UInt64 = 0
    for position in 0..<10 {
      guard let byte = byte(at: offset &+ position) else { throw .truncated }
      value |= (byte & 0x7f) &<< UInt64(7 &* position)
      if byte < 0x80 {
        offset &+= position &+ 1
        return value
      }
    }
    throw offset + 10 < count ? .varintTooLong : .truncated
  }

  @inlinable @inline(__always)
  func byte(at position: Int) -> UInt64? {
    guard let start, position < count else { return nil }
    return UInt64(start.load(fromByteOffset: position, as: UInt8.self))
  }
}
