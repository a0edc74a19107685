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

  /// Decodes an etcdserverpb.TxnRequest, with a hand-written fast path for common transactions.
  ///
  /// Unusual ones fall back to swift-protobuf, which is several times slower: operations with more
  /// than one request, nested transactions, unexpected wire types and malformed input.
  /// - Parameter levels: the maximum nesting depth. It is needed because a client's request is
  ///   decoded before its operations are counted.
  /// - Throws: `BinaryDecodingError`.
  public init(decoding request: ArraySlice<UInt8>, levels: Int = Txn.requestLevelsMax) throws {
    let usual = request.withUnsafeBytes { try? UsualTxn(contents: request, bytes: $0).read() }
    self = try usual ?? Txn(Etcdserverpb_TxnRequest(nested: Bytes(request), levels: levels))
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

/// Reads transactions that need no merging of messages.
private struct UsualTxn {
  /// Thrown to fall back to swift-protobuf.
  struct Unusual: Error {}

  /// The encoded transaction. Values are parts of it, which share its memory.
  let contents: ArraySlice<UInt8>
  /// The same memory; valid as long as it is being read.
  let bytes: UnsafeRawBufferPointer

  func read() throws -> Txn {
    var txn = Txn()
    var reader = ProtobufReader(bytes)
    while let field = try reader.next() {
      switch field.number {
      case 1: txn.compares.append(try readComparison(try field.buffer()))
      case 2: txn.success.append(try readOperation(try field.buffer()))
      case 3: txn.failure.append(try readOperation(try field.buffer()))
      default: break
      }
    }
    return txn
  }

  private func readComparison(_ buffer: UnsafeRawBufferPointer) throws -> Txn.Comparison {
    var comparison = Txn.Comparison()
    /// The field number and value of the `target_union` oneof.
    var content = (field: 0, number: Int64(0), value: 0..<0)
    var reader = ProtobufReader(buffer)
    while let field = try reader.next() {
      switch field.number {
      case 1:
        guard let result = Etcdserverpb_Compare.CompareResult(rawValue: try enumeration(field))
        else { throw Unusual() }
        comparison.result = result
      case 2:
        guard let target = Etcdserverpb_Compare.CompareTarget(rawValue: try enumeration(field))
        else { throw Unusual() }
        comparison.target = target
      case 3: comparison.key = try field.bytes()
      case 4, 5, 6, 8: content = (field.number, try field.int64(), 0..<0)
      case 7: content = (7, 0, bytes.range(of: try field.buffer()))
      case 64: comparison.rangeEnd = try field.bytes()
      default: break
      }
    }
    guard content.field == Self.content(of: comparison.target) else { return comparison }
    comparison.number = content.number
    comparison.value = contents.part(content.value)
    return comparison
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

  private func readOperation(_ buffer: UnsafeRawBufferPointer) throws -> Txn.Operation {
    var reader = ProtobufReader(buffer)
    guard let field = try reader.next() else { return .empty }
    let content = try field.buffer()
    guard try reader.next() == nil else { throw Unusual() }
    let request = contents.part(bytes.range(of: content))
    switch field.number {
    case 1: return .range(try RangeOperation(decoding: request))
    case 2: return .put(PutOperation(try PutFields(parsing: content), in: request))
    case 3:
      return .deleteRange(try Etcdserverpb_DeleteRangeRequest(serializedBytes: Bytes(content)))
    default: throw Unusual()
    }
  }

  /// Numbers of enumerations have 32 bits.
  private func enumeration(_ field: ProtobufReader.Field) throws -> Int {
    Int(Int32(truncatingIfNeeded: try field.uint64()))
  }
}
