public import ApusBase
public import EtcdAPI
import FoundationEssentials
import SwiftProtobuf

extension Txn {
  /// The deepest nesting of transactions that can be applied, which is what Go's protobuf can
  /// decode. etcd's only other limit is `--max-txn-ops` (128), because each level needs one
  /// operation.
  public static let levelsMax = 5000
  /// The deepest nesting that a client may send. Decoders recurse, so this limit protects their
  /// stack. It is twice what the default `--max-txn-ops` allows.
  public static let requestLevelsMax = 256

  /// The depth of protobuf messages in a transaction or its response: two for each level, and up
  /// to three for an operation in the innermost transaction.
  public static func messageDepth(levels: Int) -> Int { 2 * levels + 3 }

  /// Decodes a single transaction. See ``TxnDecoder``.
  public init(
    decoding bytes: Bytes, at range: Range<Int>? = nil, levels: Int = Txn.requestLevelsMax
  ) throws {
    var decoder = TxnDecoder(levels: levels)
    self = try decoder.decode(bytes, at: range)
  }
}

extension Etcdserverpb_TxnRequest {
  /// Decodes a transaction that may be nested more deeply than swift-protobuf's default limit.
  public init(nested bytes: Bytes, levels: Int = Txn.levelsMax) throws {
    var options = BinaryDecodingOptions()
    options.messageDepthLimit = Txn.messageDepth(levels: min(levels, Txn.levelsMax))
    try self.init(serializedBytes: bytes, options: options)
  }
}

/// Decodes etcdserverpb.TxnRequests, with a hand-written fast path for common transactions.
///
/// Unusual ones fall back to swift-protobuf, which is several times slower: operations with more
/// than one request, nested transactions, unexpected wire types and malformed input.
public struct TxnDecoder: Sendable {
  /// Thrown to fall back to swift-protobuf.
  private struct Unusual: Error {}

  /// A longer request is not kept, which bounds the memory of an idle decoder.
  private static var keptBytesMax: Int { 16 << 10 }

  private let levels: Int
  /// The latest transaction. The next one reuses its arrays, because allocating and freeing them
  /// costs more than parsing.
  private var txn = Txn()

  /// - Parameter levels: the maximum nesting depth. It is needed because a client's request is
  ///   decoded before its operations are counted.
  public init(levels: Int = Txn.requestLevelsMax) { self.levels = levels }

  /// - Parameter range: where the request lies, if it is only a part of `bytes`.
  /// - Throws: `BinaryDecodingError`.
  public mutating func decode(_ bytes: Bytes, at range: Range<Int>? = nil) throws -> Txn {
    let range = range ?? bytes.indices
    txn.compares.removeOneByOne()
    txn.success.removeOneByOne()
    txn.failure.removeOneByOne()
    defer { if bytes.count > Self.keptBytesMax { txn = Txn() } }
    do {
      try bytes.withUnsafeBytes { try readUsual(bytes, $0, at: range) }
      return txn
    } catch {
      return Txn(try Etcdserverpb_TxnRequest(nested: Bytes(bytes[range]), levels: levels))
    }
  }

  /// - Parameter buffer: the memory of `bytes`.
  private mutating func readUsual(
    _ bytes: Bytes, _ buffer: UnsafeRawBufferPointer, at range: Range<Int>
  ) throws {
    var reader = ProtobufReader(buffer, at: range)
    while let field = try reader.next() {
      guard field.number <= 3 else { continue }
      var content = ProtobufReader(buffer, at: try field.range())
      switch field.number {
      case 1: txn.compares.append(.init(bytes: bytes, fields: try Self.readComparison(&content)))
      case 2: txn.success.append(try Self.readOperation(&content, in: bytes))
      default: txn.failure.append(try Self.readOperation(&content, in: bytes))
      }
    }
  }

  @inline(__always)
  private static func readComparison(_ reader: inout ProtobufReader) throws -> Txn.Comparison.Fields
  {
    var fields = Txn.Comparison.Fields()
    /// The field number and value of the `target_union` oneof.
    var content = (field: 0, number: Int64(0), value: 0..<0)
    while let field = try reader.next() {
      switch field.number {
      case 1: fields.result = try enumeration(field)
      case 2: fields.target = try enumeration(field)
      case 3: fields.key = try field.range()
      case 4, 5, 6, 8: content = (field.number, try field.int64(), 0..<0)
      case 7: content = (7, 0, try field.range())
      case 64: fields.rangeEnd = try field.range()
      default: break
      }
    }
    if content.field == Self.content(of: fields.target) {
      (fields.number, fields.value) = (content.number, content.value)
    }
    return fields
  }

  /// The field that holds what is compared.
  private static func content(of target: Etcdserverpb_Compare.CompareTarget) -> Int {
    switch target {
    case .version: 4
    case .create: 5
    case .mod: 6
    case .value: 7
    case .lease: 8
    case .UNRECOGNIZED: -1
    }
  }

  @inline(__always)
  private static func readOperation(_ reader: inout ProtobufReader, in bytes: Bytes) throws
    -> Txn.Operation
  {
    guard let field = try reader.next() else { return .empty }
    let request = try field.range()
    guard try reader.next() == nil else { throw Unusual() }
    switch field.number {
    case 1: return .range(try RangeOperation(decoding: bytes[request]))
    case 2: return .put(try PutOperation(decoding: bytes, at: request))
    case 3: return .deleteRange(try .init(serializedBytes: Bytes(bytes[request])))
    default: throw Unusual()
    }
  }

  /// Numbers of enumerations have 32 bits.
  @inline(__always)
  private static func enumeration<Value: RawRepresentable<Int>>(_ field: ProtobufReader.Field)
    throws -> Value
  {
    let number = Int32(truncatingIfNeeded: try field.uint64())
    guard let value = Value(rawValue: Int(number)) else { throw Unusual() }
    return value
  }
}
