import ApusBase
import EtcdAPI
import SwiftProtobuf
import Testing

/// Compares the hand-written protobuf coding with swift-protobuf.
@Suite struct ProtobufCodingTests {
  @Test(arguments: 0..<64) func varintsOfEveryLength(topBit: UInt64) throws {
    var generator = SeededGenerator(seed: topBit)
    let lowest: UInt64 = 1 << topBit
    for rest in [0, .max, generator.next(), generator.next()] {
      let value = lowest | rest & (lowest - 1)
      let header = Etcdserverpb_ResponseHeader.with { $0.clusterID = value }
      let expected: Bytes = try header.serializedBytes()
      var writer = ProtobufWriter()
      writer.field(1, value)
      #expect(writer.bytes == expected)
      #expect(FieldOutput.make(atMost: expected.count) { $0.integer(1, value) } == expected)
      #expect(try firstField(of: expected) == Int64(bitPattern: value))
      #expect(throws: ProtobufError.truncated) { try firstField(of: expected.dropLast()) }
    }
  }

  @Test func fieldsOfOtherTypesAreSkippedUnlessTheyAreCutShort() throws {
    let others: [Bytes] = [[0x11, 1, 2, 3, 4, 5, 6, 7, 8], [0x15, 1, 2, 3, 4], [0x12, 2, 1, 2]]
    for other in others {
      #expect(try firstField(of: other + [8, 7]) == 7)
      #expect(throws: ProtobufError.truncated) { try firstField(of: other.dropLast()) }
    }
    #expect(throws: ProtobufError.badTag(0x13)) { try firstField(of: [0x13]) }
  }

  private func firstField(of message: Bytes) throws -> Int64 {
    try message.withUnsafeBytes { try ProtobufReader.int64(1, in: $0) }
  }
}
