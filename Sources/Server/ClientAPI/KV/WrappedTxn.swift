import ApusBase
import ApusCompatibility
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// Wraps a transaction so that etcd members before 3.7 apply it like all other members.
///
/// Unless it received the request, such a member drops the transaction's ranges before checking
/// them. It would therefore write where the others refuse a compacted or future revision. Nested
/// transactions keep their ranges, so the request is proposed as the only operation of an outer
/// transaction, and its response is extracted afterwards.
struct WrappedTxn {
  let request: Bytes

  /// Whether members could disagree about it.
  static func isNeeded(for request: Txn, _ rules: Behaviour) -> Bool {
    rules.dropsUnaskedRanges && request.readsAtRevision
  }

  init(_ message: UnsafeRawBufferPointer) {
    var operation = ProtobufWriter()
    operation.field(4, always: Bytes(message))
    var wrapper = ProtobufWriter()
    wrapper.field(2, always: operation.bytes)
    request = wrapper.bytes
  }

  static func answer(in response: Bytes) throws -> Bytes {
    let outer = try Etcdserverpb_TxnResponse(response: response)
    var inner = outer.responses.first?.responseTxn ?? .init()
    inner.header = outer.header
    return try inner.serializedBytes()
  }
}
