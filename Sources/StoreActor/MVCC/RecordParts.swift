import ApusBase

/// A record where it lies, which may be in three places. To be copied once, to where it is wanted.
public struct RecordParts {
  /// The fields before `value`, or all.
  let head: UnsafeRawBufferPointer
  /// Without tag and length; empty if it does not lie apart.
  var value = UnsafeRawBufferPointer(start: nil, count: 0)
  var tail = UnsafeRawBufferPointer(start: nil, count: 0)

  @inline(__always) var byteCount: Int {
    value.isEmpty ? head.count : head.count + FieldSize.content(value.count) + tail.count
  }

  /// The record as it was.
  @inline(__always)
  func write(to output: inout FieldOutput) {
    output.raw(head)
    output.bytes(5, value)
    output.raw(tail)
  }
}
