import ApusBase

// A CRC is the remainder of a division of polynomials, with x^0 in its highest bit (RFC 3720,
// section 12.1). Appending n bytes multiplies it by x^(8n), and adds the CRC of those bytes.

extension CRC32C {
  private static let polynomial: UInt32 = 0x82f6_3b78
  private static let one: UInt32 = 1 << 31

  /// For each byte of a length and each of its values, the power of x that it stands for.
  private static let factors: [[UInt32]] = {
    var step = one >> 8
    return (0..<MemoryLayout<Int>.size).map { _ in
      var row = [one]
      for digit in 0..<256 { row.append(multiply(row[digit], step)) }
      step = row.removeLast()
      return row
    }
  }()

  /// Like ``extend(_:_:)``, for bytes of which only the number and the checksum are known.
  static func extend(_ crc: UInt32, byteCount: Int, checksum: UInt32) -> UInt32 {
    var (shifted, rest, position) = (crc, byteCount, 0)
    while rest > 0 {
      shifted = multiply(shifted, factors[position][rest & 0xff])
      (rest, position) = (rest >> 8, position + 1)
    }
    return shifted ^ checksum
  }

  /// Has no branches, because the bits are random.
  private static func multiply(_ left: UInt32, _ right: UInt32) -> UInt32 {
    var (product, bits, term) = (UInt32.zero, left, right)
    for _ in 0..<UInt32.bitWidth {
      product ^= term &* (bits >> 31)
      bits <<= 1
      term = (term >> 1) ^ (polynomial &* (term & 1))
    }
    return product
  }
}
