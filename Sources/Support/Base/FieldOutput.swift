/// Writes protobuf fields into memory that is known to be large enough. An array would ask for each byte whether it has
/// room, and whether it is shared.
public struct FieldOutput {
  /// What `withUnsafeTemporaryAllocation` puts on the stack.
  @inlinable public static var stackBytes: Int { 1024 }

  @usableFromInline let start: UnsafeMutableRawPointer?
  @usableFromInline let capacity: Int
  @usableFromInline var offset = 0
  @inlinable public var count: Int { offset }

  @inlinable
  public init(_ buffer: UnsafeMutableRawBufferPointer) {
    (start, capacity) = (buffer.baseAddress, buffer.count)
  }

  /// What `write` writes, in an array.
  @inlinable @inline(__always)
  public static func make(atMost byteCount: Int, _ write: (inout FieldOutput) -> Void) -> Bytes {
    // The initialiser below looks its type up at run time, which costs more than a short copy.
    if byteCount <= stackBytes { return onStack(write) { Bytes($0) } }
    return Bytes(unsafeUninitializedCapacity: byteCount) { buffer, count in
      var output = FieldOutput(.init(buffer))
      write(&output)
      count = output.count
    }
  }

  /// Lets `write` encode at most ``stackBytes`` into a stack buffer, and passes that to `use`.
  @inlinable @inline(__always)
  public static func onStack<Result>(
    _ write: (inout FieldOutput) -> Void, use: (UnsafeRawBufferPointer) -> Result
  ) -> Result {
    withUnsafeTemporaryAllocation(byteCount: stackBytes, alignment: 8) { buffer in
      var output = FieldOutput(buffer)
      write(&output)
      return use(UnsafeRawBufferPointer(start: buffer.baseAddress, count: output.count))
    }
  }

  /// Left out when zero.
  @inlinable @inline(__always)
  public mutating func integer(_ number: Int, _ value: some FixedWidthInteger) {
    if value != 0 { integer(number, always: UInt64(truncatingIfNeeded: value)) }
  }

  @inlinable @inline(__always)
  public mutating func integer(_ number: Int, always value: UInt64) {
    varint(UInt64(number) << 3)
    varint(value)
  }

  /// Left out when empty.
  @inlinable @inline(__always)
  public mutating func bytes(_ number: Int, _ value: UnsafeRawBufferPointer) {
    guard !value.isEmpty else { return }
    lengthPrefix(number, value.count)
    raw(value)
  }

  public mutating func message(_ number: Int, _ content: Bytes) {
    lengthPrefix(number, content.count)
    raw(content)
  }

  /// Tag and length of a field whose content comes next.
  @inlinable @inline(__always)
  public mutating func lengthPrefix(_ number: Int, _ byteCount: Int) {
    varint(UInt64(number) << 3 | 2)
    varint(UInt64(byteCount))
  }

  @inlinable
  public mutating func raw(bigEndian value: UInt64) {
    take(8).storeBytes(of: value.bigEndian, as: UInt64.self)
  }

  public mutating func raw(_ value: Bytes) { value.withUnsafeBytes { raw($0) } }

  @inlinable @inline(__always)
  public mutating func raw(_ value: UnsafeRawBufferPointer) {
    guard let source = value.baseAddress, !value.isEmpty else { return }
    take(value.count).copyMemory(from: source, byteCount: value.count)
  }

  @inlinable @inline(__always)
  mutating func varint(_ value: UInt64) {
    // Tags and most lengths are one byte long.
    if value < 0x80 { return take(1).storeBytes(of: UInt8(value), as: UInt8.self) }
    // The lengths of most values take two bytes.
    if value < 0x4000 {
      let pair = UInt16(truncatingIfNeeded: value & 0x7f | 0x80 | (value >> 7) << 8)
      return take(2).storeBytes(of: pair.littleEndian, as: UInt16.self)
    }
    Self.writeLongVarint(value, at: take(ProtobufWriter.varintCount(value)))
  }

  /// It is static, so that a caller can keep its output in registers.
  @usableFromInline
  static func writeLongVarint(_ value: UInt64, at start: UnsafeMutableRawPointer) {
    var (next, rest) = (start, value)
    // The IDs of clusters, members and requests take nine or ten bytes. This writes four at a time.
    while rest >= 1 << 28 {
      let low = UInt32(truncatingIfNeeded: rest)
      let halves: UInt32 = low & 0x3fff | (low << 2) & 0x3fff_0000
      let quarters: UInt32 = halves & 0x007f_007f | (halves << 1) & 0x7f00_7f00
      next.storeBytes(of: (quarters | 0x8080_8080).littleEndian, as: UInt32.self)
      next += 4
      rest >>= 28
    }
    while rest >= 0x80 {
      next.storeBytes(of: UInt8(truncatingIfNeeded: rest) | 0x80, as: UInt8.self)
      next += 1
      rest >>= 7
    }
    next.storeBytes(of: UInt8(truncatingIfNeeded: rest), as: UInt8.self)
  }

  @inlinable @inline(__always)
  mutating func take(_ byteCount: Int) -> UnsafeMutableRawPointer {
    guard let start, byteCount <= capacity &- count else {
      preconditionFailure("more is written than was announced")
    }
    defer { offset &+= byteCount }
    return start + count
  }
}

/// Bytes that a field with a number below 16 takes: every nested message starts with its length.
public enum FieldSize {
  /// Of a bytes, string or message field.
  @inlinable
  public static func content(_ byteCount: Int) -> Int {
    1 + ProtobufWriter.varintCount(UInt64(byteCount)) + byteCount
  }

  /// None when zero.
  @inlinable
  public static func integer(_ value: some FixedWidthInteger) -> Int {
    value == 0 ? 0 : 1 + ProtobufWriter.varintCount(UInt64(truncatingIfNeeded: value))
  }
}
