package import ApusBase
import StoreActor
package import SwiftProtobuf

extension SwiftProtobuf.Message {
  /// Decodes a message from a buffer that is valid only during this call.
  init(copying message: UnsafeRawBufferPointer) throws {
    try self.init(serializedBytes: Bytes(message))
  }

  /// Decodes a response of this member, which may be nested as deeply as a client's transaction.
  package init(response: Bytes) throws {
    var options = BinaryDecodingOptions()
    // ``WrappedTxn`` adds one level.
    options.messageDepthLimit = Txn.messageDepth(levels: Txn.requestLevelsMax + 1)
    try self.init(serializedBytes: response, options: options)
  }
}
