extension RangeReplaceableCollection where Self: BidirectionalCollection {
  /// Removes all elements and keeps the capacity. For a few elements this is faster than
  /// `removeAll`, which looks up at run time how to destroy one.
  @inlinable @inline(__always)
  public mutating func removeOneByOne() {
    while !isEmpty { removeLast() }
  }
}
