// Numbers as Go's libraries read them, because scripts compare the errors.

/// A number that Go would not have read, with Go's text.
public struct GoNumberError: Error, Equatable, CustomStringConvertible {
  /// With the name of the function, as `strconv` has it.
  public let description: String
  /// It is a number, but too large.
  public let isOutOfRange: Bool

  fileprivate init(_ function: String, _ text: String, isOutOfRange: Bool = false) {
    let reason = isOutOfRange ? "value out of range" : "invalid syntax"
    description = "strconv.\(function): parsing \(text.goQuoted): \(reason)"
    self.isOutOfRange = isOutOfRange
  }
}

/// Numbers and truth values as Go's `strconv` reads them.
public enum GoNumber {
  public static func bool(_ text: String) throws(GoNumberError) -> Bool {
    switch text {
    case "1", "t", "T", "TRUE", "true", "True": return true
    case "0", "f", "F", "FALSE", "false", "False": return false
    default: throw GoNumberError("ParseBool", text)
    }
  }

  /// - Parameter base: 10 or 16; 0 takes it from a prefix (`0x`, `0o`, `0b`, `0`).
  public static func int64(_ text: String, base: Int) throws(GoNumberError) -> Int64 {
    let (isNegative, magnitude) = split(text)
    guard let value = try magnitudeValue(magnitude, base, "ParseInt", text) else {
      throw outOfRange("ParseInt", text)
    }
    if isNegative {
      guard value <= UInt64(Int64.max) + 1 else { throw outOfRange("ParseInt", text) }
      return Int64(truncatingIfNeeded: 0 &- value)
    }
    guard let result = Int64(exactly: value) else { throw outOfRange("ParseInt", text) }
    return result
  }

  public static func uint64(_ text: String, base: Int) throws(GoNumberError) -> UInt64 {
    guard let value = try magnitudeValue(Substring(text), base, "ParseUint", text) else {
      throw outOfRange("ParseUint", text)
    }
    return value
  }

  public static func uint32(_ text: String, base: Int) throws(GoNumberError) -> UInt32 {
    guard let value = UInt32(exactly: try uint64(text, base: base)) else {
      throw outOfRange("ParseUint", text)
    }
    return value
  }

  private static func split(_ text: String) -> (isNegative: Bool, magnitude: Substring) {
    if text.hasPrefix("-") { return (true, text.dropFirst()) }
    return (false, text.hasPrefix("+") ? text.dropFirst() : Substring(text))
  }

  /// Nil for a number that does not fit.
  private static func magnitudeValue(
    _ magnitude: Substring, _ base: Int, _ function: String, _ text: String
  ) throws(GoNumberError) -> UInt64? {
    var digits = magnitude.lowercased()
    var radix = base
    if base == 0 {
      radix = 10
      for (prefix, value) in [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8)]
      where digits.hasPrefix(prefix) && digits != "0" {
        radix = value
        digits.removeFirst(prefix.count)
        break
      }
      digits.removeAll { $0 == "_" }
    }
    let isValid = !digits.isEmpty && digits.allSatisfy { $0.isASCII && $0.hexDigit(below: radix) }
    guard isValid else {
      throw GoNumberError(function, text)
    }
    return UInt64(digits, radix: radix)
  }

  private static func outOfRange(_ function: String, _ text: String) -> GoNumberError {
    GoNumberError(function, text, isOutOfRange: true)
  }
}

extension Character {
  fileprivate func hexDigit(below radix: Int) -> Bool {
    hexDigitValue.map { $0 < radix } ?? false
  }
}
