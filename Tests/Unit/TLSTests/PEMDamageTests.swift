import ApusBase
import Testing

@testable import ApusTLS

@Suite struct PEMDamageTests {
  private let block = Bytes("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----".utf8)

  @Test func noCutAndNoMissingByteGoesUnnoticed() {
    let first = block + [UInt8(ascii: "\n")]
    #expect(PEMText(first + block).damagedBlocks == 0)
    for position in block.indices.dropFirst() {
      let cut = first + block[..<position]
      #expect(PEMText(cut).isTruncated, "\(position)")
      #expect(PEMText(cut + block[(position + 1)...]).damagedBlocks > 0, "\(position)")
    }
  }
}
