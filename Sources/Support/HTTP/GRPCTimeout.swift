/// The `grpc-timeout` header: at most eight digits and a unit.
public enum GRPCTimeout {
  /// Reads a header value as nanoseconds; nil if it is malformed. Saturates, never overflows.
  public static func parse(_ value: UnsafeBufferPointer<UInt8>) -> UInt64? {
    guard value.count >= 2, value.count <= 9, let unit = value.last else { return nil }
    var amount: UInt64 = 0
    for byte in value.dropLast() {
      guard byte >= UInt8(ascii: "0"), byte <= UInt8(ascii: "9") else { return nil }
      amount = amount * 10 + UInt64(byte - UInt8(ascii: "0"))
    }
    let scale: UInt64
    switch unit {
    case UInt8(ascii: "H"): scale = 3_600_000_000_000
    case UInt8(ascii: "M"): scale = 60_000_000_000
    case UInt8(ascii: "S"): scale = 1_000_000_000
    case UInt8(ascii: "m"): scale = 1_000_000
    case UInt8(ascii: "u"): scale = 1_000
    case UInt8(ascii: "n"): scale = 1
    default: return nil
    }
    let product = amount.multipliedReportingOverflow(by: scale)
    return product.overflow ? .max : product.partialValue
  }

  /// The header value for a timeout, rounded up to the finest unit that fits eight digits.
  public static func format(nanoseconds: UInt64) -> String {
    let units: [(UInt64, String)] = [
      (1, "n"), (1_000, "u"), (1_000_000, "m"), (1_000_000_000, "S"), (60_000_000_000, "M"),
    ]
    for (scale, suffix) in units {
      let amount = nanoseconds / scale + (nanoseconds % scale == 0 ? 0 : 1)
      if amount <= 99_999_999 { return "\(amount)\(suffix)" }
    }
    return "\(nanoseconds / 3_600_000_000_000)H"
  }
}
