import ApusBase
import ApusClientAPI
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf

/// Why a request's JSON cannot be decoded as its message.
struct JSONFailure: Error, Equatable {
  let text: String
}

/// Protobuf messages in JSON as etcd's gateway writes and reads them.
enum JSONMapping {
  private static let decoding: JSONDecodingOptions = {
    var options = JSONDecodingOptions()
    options.ignoreUnknownFields = true
    options.messageDepthLimit = Txn.messageDepth(levels: Txn.requestLevelsMax)
    return options
  }()

  private static let encoding: JSONEncodingOptions = {
    var options = JSONEncodingOptions()
    options.preserveProtoFieldNames = true
    return options
  }()

  /// - Parameter text: one value whose syntax has been checked.
  static func decode<Request: Message>(
    _ type: Request.Type, _ text: Bytes
  ) throws(JSONFailure) -> Bytes {
    guard let first = text.first(where: { $0 > 0x20 }) else { return [] }
    switch first {
    case UInt8(ascii: "{"): break
    case UInt8(ascii: "n"): return []
    default:
      throw JSONFailure(text: "proto: syntax error (line 1:1): unexpected token \(token(text))")
    }
    let plain = JSONEscapes.resolved(text)
    do {
      return try binary(Request(jsonUTF8Bytes: plain, options: decoding))
    } catch JSONDecodingError.messageDepthLimit where type == Etcdserverpb_TxnRequest.self {
      throw JSONFailure(
        text: "etcdserver: too many operations in txn request (transactions may be nested at most "
          + "\(Txn.requestLevelsMax) deep)")
    } catch {
      // Encoders of base64 that break lines are common.
      let unbroken = JSONEscapes.withoutLineBreaks(plain)
      let second = unbroken.flatMap { try? Request(jsonUTF8Bytes: $0, options: decoding) }
      if let second, let bytes = try? binary(second) { return bytes }
      throw JSONFailure(text: "proto: invalid value: \(error)")
    }
  }

  static func encode<Response: Message>(
    _ type: Response.Type, _ message: Bytes
  ) throws -> Bytes {
    try Response(response: message).jsonUTF8Bytes(options: encoding)
  }

  private static func binary(_ request: some Message) throws -> Bytes {
    var check = EnumRangeCheck()
    try request.traverse(visitor: &check)
    guard let txn = request as? Etcdserverpb_TxnRequest else {
      return try request.serializedBytes()
    }
    return try binary(txn: txn)
  }

  /// Encodes a transaction level by level. swift-protobuf measures a message again for each message
  /// that encloses it, so its cost is the number of operations times their depth.
  private static func binary(txn: Etcdserverpb_TxnRequest) throws -> Bytes {
    var writer = ProtobufWriter()
    for compare in txn.compare { writer.field(1, always: try compare.serializedBytes() as Bytes) }
    for (number, operations) in [(2, txn.success), (3, txn.failure)] {
      for operation in operations {
        var encoded = ProtobufWriter()
        if case .requestTxn(let nested) = operation.request {
          encoded.field(4, always: try binary(txn: nested))
        } else {
          encoded.raw(try operation.serializedBytes() as Bytes)
        }
        writer.field(number, always: encoded.bytes)
      }
    }
    return writer.bytes
  }

  private static func token(_ text: Bytes) -> String {
    text.first == UInt8(ascii: "[") ? "[" : String(decoding: text.prefix(64), as: UTF8.self)
  }
}
