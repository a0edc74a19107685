extension UnsafeRawBufferPointer {
  /// Where `part`, which lies inside of this buffer, begins and ends.
  public func range(of part: UnsafeRawBufferPointer) -> Range<Int> {
    guard let base = baseAddress, let start = part.baseAddress else { return 0..<0 }
    return (start - base)..<(start - base + part.count)
  }
}
