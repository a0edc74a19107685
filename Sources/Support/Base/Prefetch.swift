import CApusIntrinsics

/// Asks for memory that will be used soon, without waiting for it. Never faults.
///
/// Without `releasenone` callers count a reference around the call, and so wait for the very memory that they ask for.
@_effects(releasenone) @inline(never)
public func prefetchMemory(at start: UnsafeRawPointer?, byteCount: Int) {
  guard let start else { return }
  let end = UInt(bitPattern: start + byteCount)
  var line = UInt(bitPattern: start) & ~63
  while line < end {
    apus_prefetch(UnsafeRawPointer(bitPattern: line))
    line &+= 64
  }
}

/// The same for one cache line.
@_effects(releasenone) @inline(never)
public func prefetchMemory(at address: UnsafeRawPointer?) { apus_prefetch(address) }

extension Array {
  /// Asks for the memory of these elements, which need not exist, and for the counts that lie before the first of all.
  @inlinable @inline(__always)
  public func prefetch(_ elements: Range<Int>) {
    let first = withUnsafeBufferPointer { UnsafeRawPointer($0.baseAddress) }
    let stride = MemoryLayout<Element>.stride
    prefetchMemory(at: first?.advanced(by: -24))
    prefetchMemory(
      at: first?.advanced(by: elements.lowerBound * stride), byteCount: elements.count * stride)
  }
}
