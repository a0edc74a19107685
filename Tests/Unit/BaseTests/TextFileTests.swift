import ApusBase
import Testing

@Suite struct TextFileTests {
  private static let text = "name: zürich\ndata-dir: 日本 🦩\n"

  private static func bytes(_ units: some Sequence<some FixedWidthInteger>, isBig: Bool) -> Bytes {
    units.flatMap { withUnsafeBytes(of: isBig ? $0.bigEndian : $0.littleEndian) { Bytes($0) } }
  }

  @Test(arguments: [
    Bytes(text.utf8), [0xEF, 0xBB, 0xBF] + text.utf8,
    bytes([0xFEFF] + text.utf16, isBig: false), bytes([0xFEFF] + text.utf16, isBig: true),
  ])
  func unicodeIsDecoded(bytes: Bytes) {
    #expect(TextFile.decode(bytes) == Self.text)
  }

  @Test(arguments: [
    Bytes("z".utf8) + [0xFC] + "rich".utf8, [0xFF, 0xFE, 0x61, 0, 0x00, 0xD8],
    [0xFF, 0xFE, 0x61, 0, 0x62],
    bytes("a: 1".utf16, isBig: false),
    bytes([0xFEFF] + text.unicodeScalars.map(\.value), isBig: false),
    bytes([0xFEFF] + text.unicodeScalars.map(\.value), isBig: true),
  ])
  func otherEncodingsAreNotGuessed(bytes: Bytes) {
    #expect(TextFile.decode(bytes) == nil)
  }

  @Test func aTableLinesUpWideCharacters() {
    let lines = TextTable(["KEY", "N"], rows: [["日本語", "1"], ["e\u{301}", "2"]]).lines()
    #expect(lines == ["KEY     N", "日本語  1", "e\u{301}       2"])
  }
}
