import ApusBase
import SwiftProtobuf

extension SwiftProtobuf.Message {
  /// Decodes a message that the session lends for the length of the call.
  init(copying message: UnsafeRawBufferPointer) throws {
    try self.init(serializedBytes: Bytes(message))
  }
}
