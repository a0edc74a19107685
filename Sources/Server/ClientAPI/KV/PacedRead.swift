import ApusActors
import ApusHTTP
import ApusScheduling
import StoreActor

/// Flow control for a streamed read: resumes it in the store once the client has consumed most of
/// the data sent so far.
final class PacedRead: CallObserver {
  private let id: UInt64
  private let turn: Turn

  init(id: UInt64, _ turn: Turn) {
    self.id = id
    self.turn = turn
  }

  func becameWritable() { turn.store.send(.continueRead(id: id)) }
}

extension KVService {
  /// The store has read more of a long range.
  func received(_ answer: AnswerPieces) {
    guard let call = turn.waiting[answer.id]?.call else { return turn.endRead(answer.id) }
    if let bytes = answer.announces {
      turn.countLongRead(bytes: bytes, of: call)
      call.observer = PacedRead(id: answer.id, turn)
    }
    if answer.isLast { _ = turn.waiting.take(answer.id) }
    call.reply(answer)
    if call.queuedBytes < Limits.pacedQueueBytes { call.observer?.becameWritable() }
  }
}
