/// A key that lies in the value itself. An array of them reaches another thread as one piece of memory, where each key
/// with an allocation of its own would be a wait for the other processor's cache.
public struct ShortKey: Sendable {
  /// Enough for most keys of Kubernetes.
  public static let bytesMax = 96

  private var storage = (SIMD64<UInt8>.zero, SIMD32<UInt8>.zero)
  private let count: UInt8

  /// As much of `key` as fits.
  public init(beginningOf key: UnsafeRawBufferPointer) {
    let part = UnsafeRawBufferPointer(start: key.baseAddress, count: min(key.count, Self.bytesMax))
    count = UInt8(part.count)
    withUnsafeMutableBytes(of: &storage) { $0.copyMemory(from: part) }
  }

  @inline(__always)
  public func withBytes<Result>(_ body: (UnsafeRawBufferPointer) -> Result) -> Result {
    withUnsafeBytes(of: storage) { body(UnsafeRawBufferPointer(rebasing: $0[..<Int(count)])) }
  }
}
