// Reading and writing bytes in place, with typed errors.

extension Array where Element == UInt8 {
  /// `withUnsafeBytes` that keeps the type of the error.
  ///
  /// Decoders leave the closure through this, never as a `Result`: in optimised builds without
  /// `-cross-module-optimization` Swift 6.3.1 takes the last `Bool` of a struct in a `Result` for false, if the
  /// error's type is of another module (Tests/Process/System/API/test_plain_release.py).
  @inlinable
  public func withBuffer<Value, Failure: Error>(
    _ body: (UnsafeRawBufferPointer) throws(Failure) -> Value
  ) throws(Failure) -> Value {
    try withUnsafeBufferPointer { (buffer) throws(Failure) in
      try body(UnsafeRawBufferPointer(buffer))
    }
  }

  /// Lends a part of the array. Unlike a slice, that takes no reference to it.
  @inlinable @inline(__always)
  public func withBuffer<Value>(at range: Range<Int>, _ body: (UnsafeRawBufferPointer) -> Value)
    -> Value
  {
    precondition(range.lowerBound >= 0 && range.upperBound <= count, "outside the array")
    return withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[range])) }
  }
}

extension ArraySlice where Element == UInt8 {
  /// `withUnsafeBytes` that keeps the type of the error: see the same of an array.
  @inlinable
  public func withBuffer<Value, Failure: Error>(
    _ body: (UnsafeRawBufferPointer) throws(Failure) -> Value
  ) throws(Failure) -> Value {
    try withUnsafeBufferPointer { (buffer) throws(Failure) in
      try body(UnsafeRawBufferPointer(buffer))
    }
  }
}

extension UnsafeRawBufferPointer {
  /// Where `part`, which lies inside of this buffer, begins and ends.
  public func range(of part: UnsafeRawBufferPointer) -> Range<Int> {
    guard let base = baseAddress, let start = part.baseAddress else { return 0..<0 }
    return (start - base)..<(start - base + part.count)
  }
}
