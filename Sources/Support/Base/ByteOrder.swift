// The order of keys.

import Glibc

extension UnsafeRawBufferPointer {
  /// Negative, zero or positive: unsigned byte order, the shorter first on a tie.
  ///
  /// `releasenone` spares callers the counting of references around each call.
  @_effects(releasenone) @inline(never)
  public func compare(_ other: UnsafeRawBufferPointer) -> Int {
    let common = Swift.min(count, other.count)
    if common > 0, let left = baseAddress, let right = other.baseAddress, left != right {
      let order = Int(memcmp(left, right, common))
      if order != 0 { return order }
    }
    return count - other.count
  }
}

extension Bytes {
  public func compare(_ other: Bytes) -> Int {
    withUnsafeBytes { left in other.withUnsafeBytes { left.compare($0) } }
  }

  public func precedes(_ other: Bytes) -> Bool { compare(other) < 0 }

  /// `==` goes byte by byte.
  public func equals(_ other: Bytes) -> Bool { count == other.count && compare(other) == 0 }

  /// The smallest key behind all that begin with this one; if there is none, the API's "no upper bound".
  public var prefixEnd: Bytes {
    guard let last = lastIndex(where: { $0 < 0xff }) else { return [0] }
    return self[..<last] + [self[last] + 1]
  }
}
