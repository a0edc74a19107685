import ApusActors
import ApusHTTP
import ApusScheduling
import StoreActor

/// Flow control for streamed reads, which go on in the store once the client has taken most of the
/// data sent so far.
extension KVService {
  /// The store has read more of a long range.
  func received(_ answer: AnswerPieces) {
    guard let call = pipeline.pending.waiting[answer.id]?.call else {
      return pipeline.store.endRead(answer.id)
    }
    if let bytes = answer.announces { pipeline.pending.countLongRead(bytes: bytes, of: call) }
    if answer.isLast { _ = pipeline.pending.waiting.take(answer.id) }
    call.isPaced = true
    call.reply(answer)
    call.begin(.send)
    if call.queuedBytes <= pipeline.member.settings.memory.pacedSliceBytes { readOn(for: call) }
  }

  func readOn(for call: Call) {
    guard call.isPaced, !call.isOver, let id = call.pendingID else { return }
    call.begin(.read)
    pipeline.member.host.store.send(.continueRead(id: id))
  }
}
