public import ApusBase
import ApusUsage

extension KeyRange {
  public init(prefix: Bytes) {
    self = prefix.isEmpty ? .from([0]) : KeyRange(key: prefix, rangeEnd: prefix.prefixEnd)
  }

  /// The keys that define quotas.
  static let quotaDefinitions = KeyRange(prefix: QuotaLimits.keyPrefix)
}

extension KeyBounds {
  func clamped(to other: KeyBounds) -> KeyBounds {
    var result = self
    if start.precedes(other.start) { result.start = other.start }
    if let limit = other.end, end.map(limit.precedes) ?? true { result.end = limit }
    return result
  }
}

extension UnsafeRawBufferPointer {
  func hasPrefix(_ prefix: Bytes) -> Bool {
    count >= prefix.count
      && prefix.withUnsafeBytes { Self(rebasing: self[..<$0.count]).compare($0) == 0 }
  }

  /// The length of this key's prefix on the next level; nil if the key itself is on that level.
  /// A level ends with a slash, but a slash alone is no level.
  func nextLevel(after prefixCount: Int) -> Int? {
    var position = prefixCount + 1
    while position < count, self[position] != UInt8(ascii: "/") { position += 1 }
    return position < count ? position + 1 : nil
  }

  /// Every write asks this, and the first byte nearly always decides it.
  public var definesQuota: Bool { first == UInt8(ascii: "_") && hasPrefix(QuotaLimits.keyPrefix) }
}

extension Bytes {
  var definesQuota: Bool { withUnsafeBytes { $0.definesQuota } }
}
