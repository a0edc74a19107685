/// Bytes written as `%XX`, in URLs and in messages of gRPC.
public enum PercentCoding {
  /// Undoes the escapes; a broken one stands for itself.
  ///
  /// - Parameter plusIsBlank: as in the query of a URL.
  public static func decode(_ bytes: some Collection<UInt8>, plusIsBlank: Bool = false) -> String {
    let source = Array(bytes)
    var result = Bytes()
    result.reserveCapacity(source.count)
    var at = 0
    while at < source.count {
      if source[at] == UInt8(ascii: "%"), at + 2 < source.count,
        let high = digit(source[at + 1]), let low = digit(source[at + 2])
      {
        result.append(high << 4 | low)
        at += 3
      } else {
        let isBlank = plusIsBlank && source[at] == UInt8(ascii: "+")
        result.append(isBlank ? UInt8(ascii: " ") : source[at])
        at += 1
      }
    }
    return String(decoding: result, as: UTF8.self)
  }

  private static func digit(_ byte: UInt8) -> UInt8? {
    Character(Unicode.Scalar(byte)).hexDigitValue.map(UInt8.init)
  }
}
