import ApusBase
import ApusScheduling
import EtcdAPI

/// A long read that a compaction, a snapshot or a change of permissions must no longer fail.
class PinnedRead: LongRead {
  /// The oldest revision that it reads.
  let revision: Int64
  /// Its records are about to be removed, so it must not wait for its client any more.
  private(set) var isOvertaken = false

  init(id: UInt64, revision: Int64) {
    self.revision = revision
    super.init(id: id)
  }

  /// It gets an account of its own, because its connection may sit on a full share for ever.
  func overtake(in store: StoreState) {
    (isOvertaken, account) = (true, Budget(within: store.settings.memory.responses))
  }
}

/// The ranges of a transaction whose writes have been applied.
final class LongWrite: PinnedRead {
  private var reply: DeferredReply

  override var byteCount: Int { reply.txn.reads.byteCount }
  /// Doubled to allow for the framing of the rows.
  override var exemptBytes: Int { 2 * reply.txn.previousBytes }

  /// Unlike a refusal, this error must tell the client what has happened.
  var responseTooLarge: EtcdError {
    EtcdError(
      .resourceExhausted,
      "apus: the transaction has run its \(reply.txn.reads.succeeded ? "success" : "failure") "
        + "branch, but the response is too large for this member's memory: read the range "
        + "separately with a limit, or raise --memory-budget")
  }

  init(_ reply: DeferredReply) {
    self.reply = reply
    super.init(id: reply.id, revision: reply.txn.reads.oldestRevision)
  }

  override func withRange(_ body: (inout RangeCursor) -> Void) { reply.txn.reads.withRange(body) }

  override func step(in store: StoreState) throws -> LongRead? {
    try store.machine.kv.intact {
      store.machine.kv.run(&reply.txn.reads, visits: Limits.sliceVisits, bytes: sliceBytes)
    }
    return reply.txn.reads.isDone ? finish(reply.pieces, in: store) : self
  }
}
