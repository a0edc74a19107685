import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf

extension KVService {
  func rangeStream(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let bytes = Bytes(message)
    call.remember(bytes)
    let request = try RangeOperation(decoding: bytes[...])
    call.attribute(.read, to: request.key)
    try RequestValidation.validate(request)
    guard request.sortOrder == .none || request.sortOrder == .ascend && request.sortTarget == .key
    else {
      throw EtcdError(.unimplemented, "RangeStream does not support custom sort orders")
    }
    guard !RangeCursor.hasFilter(request) else {
      throw EtcdError(.unimplemented, "RangeStream does not support revision filters")
    }
    guard pipeline.admission.admits(call, message, weight: AnswerWeight.of(request)) else { return }
    try pipeline.reads.read(.rangeStream(request), request.freshness, for: call)
  }
}
