import Testing

@testable import ApusHTTP

@Suite struct FieldValueTests {
  /// RFC 9110, 5.5: a value may hold everything but control characters, of which only the tab is allowed.
  @Test(arguments: [0x09, 0x20, 0x7e, 0xff] as [UInt8])
  func eachByteIsJudgedAtEachPosition(neighbour: UInt8) {
    for byte in UInt8.min ... .max {
      for position in 0..<9 {
        var value = [UInt8](repeating: neighbour, count: 9)
        value[position] = byte
        let isValid = value.withUnsafeBufferPointer { $0.isValidFieldValue }
        #expect(isValid == (byte == 9 || byte >= 0x20 && byte != 0x7f))
      }
    }
  }
}
