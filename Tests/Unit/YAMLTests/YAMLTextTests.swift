import Testing

@testable import ApusYAML

@Suite("Text of YAML files")
struct YAMLTextTests {
  private static let text = "name: zürich\ndata-dir: 日本 🦩\n"

  private static func units<Unit: FixedWidthInteger>(
    _ units: some Sequence<Unit>, isBig: Bool
  ) -> [UInt8] {
    units.flatMap { unit in
      withUnsafeBytes(of: isBig ? unit.bigEndian : unit.littleEndian) { Array($0) }
    }
  }

  @Test(arguments: [
    Array(text.utf8),
    [0xEF, 0xBB, 0xBF] + Array(text.utf8),
    units([0xFEFF] + Array(text.utf16), isBig: false),
    units([0xFEFF] + Array(text.utf16), isBig: true),
    units([0xFEFF] + text.unicodeScalars.map(\.value), isBig: false),
    units([0xFEFF] + text.unicodeScalars.map(\.value), isBig: true),
  ])
  func everyEncodingThatYAMLAllows(bytes: [UInt8]) throws {
    #expect(try YAMLText.decode(bytes) == Self.text)
  }

  @Test(arguments: [
    (
      Array("a: 1\r\nb: z".utf8) + [0xFC] + Array("rich\r\n".utf8), 2,
      "the line is not UTF-8"
    ),
    ([0xFF, 0xFE, 0x61, 0, 0x00, 0xD8], 1, "does not match the encoding of its byte-order mark"),
    ([0xFF, 0xFE, 0x61], 1, "does not match the encoding of its byte-order mark"),
    ([0x61, 0, 0x3A, 0], 1, "looks like UTF-16 without a byte-order mark"),
  ])
  func otherEncodingsAreNotGuessed(bytes: [UInt8], line: Int, problem: String) {
    let error = #expect(throws: YAMLError.self) { try YAMLText.decode(bytes) }
    #expect(error?.kind == .characters && error?.line == line)
    #expect(error?.problem.contains(problem) == true)
  }
}
