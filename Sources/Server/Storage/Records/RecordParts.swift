public import ApusBase

/// A record in up to three separate buffers, so that it can be copied straight to its destination.
public struct RecordParts {
  /// The fields before `value`, or the whole record if the value is stored inline.
  public let head: UnsafeRawBufferPointer
  /// The value without its tag and length. Empty if it is stored inline.
  public var value: UnsafeRawBufferPointer
  public var tail: UnsafeRawBufferPointer

  public init(
    head: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer = .init(start: nil, count: 0),
    tail: UnsafeRawBufferPointer = .init(start: nil, count: 0)
  ) {
    (self.head, self.value, self.tail) = (head, value, tail)
  }

  @inlinable @inline(__always) public var byteCount: Int {
    value.isEmpty ? head.count : head.count + FieldSize.content(value.count) + tail.count
  }

  /// Writes the reassembled record.
  @inline(__always)
  public func write(to output: inout FieldOutput) {
    output.raw(head)
    output.bytes(5, value)
    output.raw(tail)
  }
}

/// The part of each record that a scan needs, as a hint for what to read from the disk.
public enum RecordPart: Sendable {
  case whole
  /// What the database itself holds, for a ``StoredRecord``.
  case stored
  /// All fields except the value, that is, the record's first and last bytes. The value's bytes are
  /// undefined.
  case edges
  /// None of its bytes.
  case length
}
