// The order of keys.

import Glibc

extension UnsafeRawBufferPointer {
  /// Negative, zero or positive: unsigned byte order, the shorter first on a tie.
  @inlinable @inline(__always)
  public func compare(_ other: UnsafeRawBufferPointer) -> Int {
    guard let left = baseAddress, let right = other.baseAddress, left != right else {
      return count &- other.count
    }
    let order = compareMemory(left, right, Swift.min(count, other.count))
    return order != 0 ? Int(order) : count &- other.count
  }
}

/// `releasenone` spares callers the counting of references around each call.
@usableFromInline @_effects(releasenone) @inline(never)
func compareMemory(_ left: UnsafeRawPointer, _ right: UnsafeRawPointer, _ count: Int) -> Int32 {
  memcmp(left, right, count)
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
