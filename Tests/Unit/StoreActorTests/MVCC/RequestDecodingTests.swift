import ApusBase
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import StoreActor

/// What is read by hand means what swift-protobuf reads.
@Suite struct RequestDecodingTests {
  static let putRequests: [Etcdserverpb_PutRequest] = [
    .init(), .with("key", "value"), .with("key", String(repeating: "v", count: 300), lease: -7),
    .with("key", prevKv: true),
    .with {
      $0.key = Data("key".utf8)
      $0.ignoreValue = true
    },
    .with {
      $0.key = Data("key".utf8)
      $0.ignoreLease = true
    },
  ]

  @Test(arguments: putRequests) func putsAreReadAsTheyAre(request: Etcdserverpb_PutRequest) throws {
    // In the middle of something else, as in an entry of the log.
    let bytes: Bytes = try [9, 9] + request.serializedBytes() + [9]
    let operation = try PutOperation(decoding: bytes, at: 2..<bytes.count - 1)
    #expect(operation == PutOperation(request))
  }

  @Test func fieldsOfAPutAreCheckedInPlace() throws {
    // key "k", value "vv", lease 5, ignore_lease.
    let message: Bytes = [10, 1, 107, 18, 2, 118, 118, 24, 5, 48, 1]
    let fields = try message.withUnsafeBytes { try PutFields(parsing: $0) }
    #expect(QuotaCost.bytes(fields) == 256 + 3)
    #expect(throws: KVError.leaseProvided) { try fields.validate() }
  }

  @Test func damagedPutsAreRefused() {
    for damaged: Bytes in [[10], [10, 5, 1], [8, 1], [255, 255, 255, 255, 255, 255], [3]] {
      #expect(throws: ProtobufError.self) { try PutOperation(decoding: damaged) }
    }
  }

  static let usual = Etcdserverpb_TxnRequest.with {
    $0.compare = [
      .with {
        $0.key = Data("a".utf8)
        $0.target = .mod
        $0.result = .greater
        $0.modRevision = 3
      },
      .with {
        $0.key = Data("b".utf8)
        $0.target = .value
        $0.result = .notEqual
        $0.value = Data("x".utf8)
      },
    ]
    $0.success = [.put("a", "value", lease: 4), .range("a", to: "z"), .delete("b")]
    $0.failure = [.put("c"), .empty]
  }

  @Test func usualTransactionsAreReadByHand() throws {
    let bytes: Bytes = try Self.usual.serializedBytes()
    #expect(try Txn(decoding: bytes) == Txn(Self.usual))
  }

  @Test func aDecoderLeavesItsEarlierResultsAlone() throws {
    let large = Etcdserverpb_TxnRequest.when(then: [
      .put("k", String(repeating: "v", count: 20_000))
    ])
    let requests = [Self.usual, .init(), large, .when(then: [.txn(Self.usual)]), Self.usual]
    var decoder = TxnDecoder()
    let decoded = try requests.map { try decoder.decode($0.serializedBytes()) }
    #expect(decoded == requests.map(Txn.init))
  }

  @Test func theReaderStaysInsideItsMessage() throws {
    func numbers(_ message: Bytes) throws -> [Int] {
      try ([8] + message + Bytes(repeating: 1, count: 16)).withUnsafeBytes {
        var (reader, numbers) = (ProtobufReader($0, at: 1..<message.count + 1), [Int]())
        while let field = try reader.next() { numbers.append(field.number) }
        return numbers
      }
    }
    let nine = Bytes(repeating: 0xff, count: 9)
    let fields: [Bytes] = [[8] + nine + [1], [17] + nine.prefix(8), [26, 1, 0], [37, 0, 0, 0, 0]]
    #expect(try numbers(Bytes(joining: fields)) == [1, 2, 3, 4])
    for field in fields {
      #expect(throws: ProtobufError.truncated) { try numbers(field.dropLast()) }
    }
    #expect(throws: ProtobufError.truncated) { try numbers([10] + nine + [1]) }
    #expect(throws: ProtobufError.varintTooLong) { try numbers([8, 0xff] + nine + [1]) }
    for tag: UInt8 in [0, 11, 12, 14, 15] {
      #expect(throws: ProtobufError.badTag(UInt64(tag))) { try numbers([tag, 0]) }
    }
  }

  @Test func unusualTransactionsMeanTheSame() throws {
    let ranged = Etcdserverpb_TxnRequest.with {
      $0.compare = [.with { $0.rangeEnd = Data("z".utf8) }]
    }
    let strange = Etcdserverpb_TxnRequest.with {
      $0.compare = [.with { $0.result = .UNRECOGNIZED(-9) }]
      $0.success = [.txn(Self.usual)]
    }
    var messages: [Bytes] = try [ranged, strange].map { try $0.serializedBytes() }
    // A put whose key is given twice, an operation that is a put twice, a comparison with two contents,
    // a field that nobody knows, a number where messages should be.
    messages.append([18, 8, 18, 6, 10, 1, 97, 10, 1, 98])
    messages.append([18, 10, 18, 3, 10, 1, 97, 18, 3, 18, 1, 98])
    messages.append([10, 4, 32, 1, 40, 2])
    messages += [[80, 1], [8, 1]]
    for message in messages {
      #expect(
        try Txn(decoding: message) == Txn(Etcdserverpb_TxnRequest(serializedBytes: message)),
        "\(message)")
    }
  }

  @Test func damagedTransactionsMeetTheSameError() {
    // The last one: an unknown field whose tag takes more bytes than a tag may.
    let long: Bytes = [242, 149, 208, 128, 128, 128, 0, 0]
    for damaged: Bytes in [[10], [18, 3, 18, 9, 1], [10, 2, 26, 4], long] {
      #expect(throws: BinaryDecodingError.self) { try Txn(decoding: damaged) }
    }
  }

  /// Bits, lengths and cuts of good ones: both ways read the same, or neither reads anything.
  @Test func changedTransactionsAreReadTheSame() throws {
    let good: Bytes = try Self.usual.serializedBytes()
    var generator = SeededGenerator(seed: 1)
    var decoder = TxnDecoder()
    for _ in 0..<20_000 {
      var bytes = good
      for _ in 0...Int(generator.next() % 3) {
        bytes[Int(generator.next() % UInt64(bytes.count))] = UInt8(
          truncatingIfNeeded: generator.next())
      }
      if generator.next() % 4 == 0 { bytes.removeLast(Int(generator.next() % UInt64(bytes.count))) }
      let plain = (try? Etcdserverpb_TxnRequest(serializedBytes: bytes)).map(Txn.init)
      let read = try? decoder.decode([9] + bytes + [9], at: 1..<bytes.count + 1)
      #expect(plain == read, "\(bytes)")
    }
  }
}
