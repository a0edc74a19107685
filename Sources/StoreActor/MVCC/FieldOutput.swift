import Base
import Glibc

/// Writes protobuf fields with numbers below 16 into memory that is known to be large enough. An array would ask for
/// each byte whether it has room, and whether it is shared.
struct FieldOutput {
  private let buffer: UnsafeMutableRawBufferPointer
  private(set) var count = 0

  init(_ buffer: UnsafeMutableRawBufferPointer) { self.buffer = buffer }

  /// What `write` writes, in an array.
  @inline(__always)
  static func make(atMost byteCount: Int, _ write: (inout FieldOutput) -> Void) -> Bytes {
    Bytes(unsafeUninitializedCapacity: byteCount) { buffer, count in
      var output = FieldOutput(UnsafeMutableRawBufferPointer(buffer))
      write(&output)
      count = output.count
    }
  }

  /// Left out when zero.
  mutating func integer(_ number: UInt8, _ value: some FixedWidthInteger) {
    guard value != 0 else { return }
    byte(number << 3)
    varint(UInt64(truncatingIfNeeded: value))
  }

  /// Left out when empty.
  mutating func bytes(_ number: UInt8, _ value: UnsafeRawBufferPointer) {
    guard !value.isEmpty else { return }
    lengthPrefix(number, value.count)
    raw(value)
  }

  mutating func message(_ number: UInt8, _ content: Bytes) {
    lengthPrefix(number, content.count)
    raw(content)
  }

  /// Tag and length of a field whose content comes next.
  mutating func lengthPrefix(_ number: UInt8, _ byteCount: Int) {
    byte(number << 3 | 2)
    varint(UInt64(byteCount))
  }

  mutating func raw(_ value: Bytes) { value.withUnsafeBytes { raw($0) } }

  mutating func raw(_ value: UnsafeRawBufferPointer) {
    guard let source = value.baseAddress, let base = buffer.baseAddress else { return }
    precondition(count + value.count <= buffer.count)
    memcpy(base + count, source, value.count)
    count += value.count
  }

  private mutating func varint(_ value: UInt64) {
    var rest = value
    while rest >= 0x80 {
      byte(UInt8(truncatingIfNeeded: rest) | 0x80)
      rest >>= 7
    }
    byte(UInt8(truncatingIfNeeded: rest))
  }

  private mutating func byte(_ value: UInt8) {
    precondition(count < buffer.count)
    buffer[count] = value
    count += 1
  }
}

/// What ``FieldOutput`` takes for a field: every nested message starts with its length.
enum FieldSize {
  static func content(_ byteCount: Int) -> Int {
    1 + ProtobufWriter.varintCount(UInt64(byteCount)) + byteCount
  }

  static func integer(_ value: some FixedWidthInteger) -> Int {
    value == 0 ? 0 : 1 + ProtobufWriter.varintCount(UInt64(truncatingIfNeeded: value))
  }
}
