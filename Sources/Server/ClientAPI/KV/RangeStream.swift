import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import StoreActor
import SwiftProtobuf

extension KVService {
  func rangeStream(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try RangeOperation(decoding: Bytes(message)[...])
    call.attribute(.read, to: request.key)
    try RequestValidation.validate(request)
    guard request.sortOrder == .none || request.sortOrder == .ascend && request.sortTarget == .key
    else {
      throw EtcdError(.unimplemented, "RangeStream does not support custom sort orders")
    }
    guard !RangeCursor.hasFilter(request) else {
      throw EtcdError(.unimplemented, "RangeStream does not support revision filters")
    }
    guard turn.admission.admits(call, message, weight: AnswerWeight.of(request)) else { return }
    let id = turn.read(
      .rangeStream(request), request.freshness, for: call, caller: try turn.caller(of: call),
      isLimited: false
    ) { outcome in
      if case .failure(let error) = outcome { call.fail(error) } else { call.finish(.ok) }
    }
    call.pendingID = id
    call.observer = PacedRead(id: id, turn)
  }

  /// The store has read one part of a range.
  func received(part message: Bytes, of id: UInt64) {
    guard let call = turn.waiting[id]?.call else { return turn.endRead(id) }
    call.send(message)
    if call.takesMore { turn.store.send(.continueRead(id: id)) }
  }
}
