public import ApusBase

/// Tests write moments as small numbers.
extension Instant: ExpressibleByIntegerLiteral {
  public init(integerLiteral nanoseconds: UInt64) { self.init(nanoseconds: nanoseconds) }

  /// For those that are reckoned.
  public static func at(_ nanoseconds: UInt64) -> Instant { Instant(nanoseconds: nanoseconds) }
}
