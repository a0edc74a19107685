import ApusBase
import EtcdAPI
import StoreActor
import SwiftProtobuf

/// A transaction on its way through a log that members of etcd before 3.7 read, too.
///
/// Those that were not asked themselves drop its ranges before they look at anything, and write where the others
/// refuse it for a revision that is compacted or yet to come. Nested ones they leave whole: so this one goes as the
/// only operation of another, and its answer is taken out of the other's.
struct WrappedTxn {
  let request: Bytes

  /// Whether members could disagree about it.
  static func isNeeded(for request: Txn, _ rules: ApplyRules) -> Bool {
    guard rules.dropsUnaskedRanges else { return false }
    return (request.success + request.failure).contains { operation in
      if case .range(let range) = operation { range.revision != 0 } else { false }
    }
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
