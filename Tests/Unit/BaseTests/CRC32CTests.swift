import ApusBase
import Testing

@Suite struct CRC32CTests {
  @Test func givesTheCheckValue() {
    #expect(CRC32C.extend(0, "123456789".utf8) == 0xe306_9283)
  }

  @Test(arguments: [1, 8, 767, 768, 769, 1_536, 10_001])
  func instructionAndTableAgree(count: Int) {
    var generator = SeededGenerator(seed: UInt64(count))
    (0...count).map { _ in UInt8(truncatingIfNeeded: generator.next()) }.withUnsafeBytes {
      let unaligned = UnsafeRawBufferPointer(rebasing: $0[1...])
      #expect(CRC32C.extend(77, unaligned) == CRC32C.software(77, unaligned))
    }
  }
}
