extension Range<Int> {
  /// The first position for which `isBefore` is false, or the upper bound; by halving.
  ///
  /// - Parameter isBefore: true up to some position, and false from there on.
  @inlinable
  public func partitionPoint(_ isBefore: (Int) -> Bool) -> Int {
    var (low, high) = (lowerBound, upperBound)
    while low < high {
      let middle = (low + high) >> 1
      if isBefore(middle) { low = middle + 1 } else { high = middle }
    }
    return low
  }
}
