import ApusActors
import ApusHTTP
import ApusScheduling
import StoreActor

/// Flow control for a streamed read: resumes it in the store once the client has consumed most of
/// the data sent so far.
final class PacedRead: CallObserver {
  private let id: UInt64
  private let pipeline: RequestPipeline

  init(id: UInt64, _ pipeline: RequestPipeline) {
    self.id = id
    self.pipeline = pipeline
  }

  func becameWritable() { pipeline.member.host.store.send(.continueRead(id: id)) }
}

extension KVService {
  /// The store has read more of a long range.
  func received(_ answer: AnswerPieces) {
    guard let call = pipeline.pending.waiting[answer.id]?.call else {
      return pipeline.store.endRead(answer.id)
    }
    if let bytes = answer.announces {
      pipeline.pending.countLongRead(bytes: bytes, of: call)
      call.observer = PacedRead(id: answer.id, pipeline)
    }
    if answer.isLast { _ = pipeline.pending.waiting.take(answer.id) }
    call.reply(answer)
    if call.queuedBytes < Limits.pacedSliceBytes { call.observer?.becameWritable() }
  }
}
