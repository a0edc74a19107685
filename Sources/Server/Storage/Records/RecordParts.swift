public import ApusBase

/// A record where it lies, which may be in three places. To be copied once, to where it is wanted.
public struct RecordParts {
  /// The fields before `value`, or all.
  public let head: UnsafeRawBufferPointer
  /// Without tag and length; empty if it does not lie apart.
  public var value: UnsafeRawBufferPointer
  public var tail: UnsafeRawBufferPointer

  public init(
    head: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer = .init(start: nil, count: 0),
    tail: UnsafeRawBufferPointer = .init(start: nil, count: 0)
  ) {
    (self.head, self.value, self.tail) = (head, value, tail)
  }

  @inline(__always) public var byteCount: Int {
    value.isEmpty ? head.count : head.count + FieldSize.content(value.count) + tail.count
  }

  /// The record as it was.
  @inline(__always)
  public func write(to output: inout FieldOutput) {
    output.raw(head)
    output.bytes(5, value)
    output.raw(tail)
  }
}

/// What a scan reads of each record; a hint to what has to come from the disk.
public enum RecordPart: Sendable {
  case whole
  /// Its fields but not its value, which may be long: the first bytes and the last. Anything may stand in the value's place.
  case edges
  /// None of its bytes.
  case length
}
