import ApusBase
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

/// Compares the schemas and their encoder with swift-protobuf's generated code.
@Suite struct RequestSchemaTests {
  private static let kinds = InternalRequestEnvelope.Kind.allCases.filter { $0.schema != nil }

  private func reference(_ kind: InternalRequestEnvelope.Kind, _ message: Bytes) throws -> Bytes {
    var options = BinaryDecodingOptions()
    options.discardUnknownFields = true
    let entry = InternalRequestEnvelope.wrap(kind, payload: message, requestID: 1)
    let again: Bytes = try Etcdserverpb_InternalRaftRequest(
      serializedBytes: entry, options: options
    ).serializedBytes()
    guard case .request(let envelope) = try EntryPayload(again) else {
      throw TestServer.UnexpectedEntry()
    }
    return Bytes(again[envelope.payload])
  }

  /// Fields in any order, with repetitions, default values, padded varints and unknown numbers.
  private func draw(_ schema: RequestSchema, depth: Int, _ random: inout SeededGenerator) -> Bytes {
    var writer = ProtobufWriter()
    for _ in 0..<Int.random(in: 0...depth, using: &random) {
      let drawn = Int.random(in: 1...(Bool.random(using: &random) ? 4 : 16), using: &random)
      let number = drawn == 16 ? 64 : drawn
      let field =
        schema.fields[number]
        ?? (Bool.random(using: &random) ? .bytes : .integer)
      let choice = Int.random(in: 0..<7, using: &random)
      if field.content == .message {
        writer.field(number, always: draw(field.nested, depth: depth - 1, &random))
      } else if !field.isVarint {
        writer.field(number, always: Bytes(repeating: 0x61, count: choice % 3 * 70))
      } else if choice == 6 {
        writer.varint(UInt64(number) << 3)
        writer.raw([0x81, 0])
      } else {
        writer.field(number, always: [0, 1, 2, 1 << 31, 1 << 32, UInt64.max][choice])
      }
    }
    return writer.bytes
  }

  @Test(arguments: kinds) func everyEncodingBecomesTheCanonicalOne(
    kind: InternalRequestEnvelope.Kind
  ) throws {
    let schema = try #require(kind.schema)
    var random = SeededGenerator(seed: UInt64(kind.rawValue))
    for _ in 0..<(kind == .txn ? 3000 : 200) {
      let message = draw(schema, depth: 6, &random)
      let (canonical, isCanonical) = try message.withUnsafeBytes {
        (try schema.canonical($0), schema.isCanonical($0))
      }
      let expected = try reference(kind, message)
      try #require(canonical == expected, "\(message)")
      try #require(isCanonical == (message == canonical), "\(message)")
      let isRecognised = canonical.withUnsafeBytes(schema.isCanonical)
      try #require(isRecognised)
    }
  }

  @Test(
    arguments: [
      (.deleteRange, [0x0a, 1, 0x61, 0x1a, 0]), (.txn, [0x08, 1]), (.txn, [0x0a, 2, 0x18, 1]),
      (.name, [0x0a, 1, 0xff]), (.put, [0x0a, 2, 0x61]), (.put, [0x18, 0x80]),
      (.put, [0x0b, 0x0c]),
      (.put, [0x7b]), (.put, [0x7b, 0x74]), (.empty, [0]),
    ] as [(RequestSchema, Bytes)])
  func whatEtcdCannotDecodeIsRefused(schema: RequestSchema, message: Bytes) {
    #expect(message.withUnsafeBytes(schema.isCanonical) == false)
    #expect(throws: (any Error).self) { try message.withUnsafeBytes(schema.canonical) }
  }

  @Test(
    arguments: [
      [0x78, 1], [0x7b, 0x0a, 1, 0x62, 0x74], [0x08, 1], [0xf8, 0x80, 0x80, 0x80, 0x80, 0, 1],
    ] as [Bytes])
  func whatEtcdKeepsAsUnknownIsCutOffAtEveryLevel(unknown: Bytes) throws {
    func txn(ending: Bytes) -> Bytes {
      (0..<2).reduce([0x0a, 1, 0x61] + ending) { inner, _ in
        [0x12, UInt8(inner.count)] + inner + ending
      }
    }
    let known = try txn(ending: unknown).withUnsafeBytes { try RequestSchema.txn.knownPart(of: $0) }
    #expect(known == txn(ending: []))
  }

  @Test func anUnknownGroupAndTheExcessOfAVarintAreDropped() throws {
    let grouped: Bytes = [0x08, 1, 0x7b, 0x08, 2, 0x7c]
    let tooLong: Bytes = [0x08, 0x81] + Bytes(repeating: 0x80, count: 8) + [2]
    for message in [grouped, tooLong] {
      #expect(message.withUnsafeBytes(RequestSchema.leaseRevoke.isCanonical) == false)
      #expect(try message.withUnsafeBytes(RequestSchema.leaseRevoke.canonical) == [0x08, 1])
    }
  }
}
