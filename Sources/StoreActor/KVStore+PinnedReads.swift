import ApusBase

/// A long read whose caller can be told of no error any more: not of a compaction, a snapshot, or a change of rights.
class PinnedRead: LongRead {
  /// The oldest that it reads at.
  let revision: Int64

  init(id: UInt64, revision: Int64) {
    self.revision = revision
    super.init(id: id)
  }
}

/// The ranges of a transaction that has been applied: what it wrote is there.
final class LongWrite: PinnedRead {
  var reply: DeferredReply

  override var byteCount: Int { reply.txn.reads.byteCount }

  init(_ reply: DeferredReply) {
    self.reply = reply
    super.init(id: reply.id, revision: reply.txn.reads.oldestRevision)
  }
}

extension KVStore {
  func answerLater(_ reply: DeferredReply) {
    longReads.add(LongWrite(reply))
    host.deferred(reply.id)
  }

  /// One slice.
  ///
  /// - Returns: whether that was the last.
  func advancePinned(_ read: PinnedRead) -> Bool {
    switch read {
    case let read as PacedRange: return sendSlice(of: read)
    case let read as LongWrite:
      let isIntact = readsIntactValues(for: read) {
        machine.kv.run(&read.reply.txn.reads, visits: Self.sliceVisits, bytes: Self.sliceBytes)
      }
      guard isIntact else { return true }
      guard read.reply.txn.reads.isDone else { return false }
      answer(read.id, read.reply.encoder.pieces(read.reply.txn.answer))
      return true
    default: preconditionFailure("a pinned read of unknown kind")
    }
  }

  /// A compaction waits for the reads whose rows it would remove, so these no longer wait for their clients.
  func hurryPinnedReads(before revision: Int64) {
    for read in longReads.reads(PinnedRead.self) where read.revision < revision {
      overtakenReads.insert(read.id)
      longReads.resume(read)
    }
  }

  /// Before the store is replaced.
  func completePinnedReads() {
    for read in longReads.reads(PinnedRead.self) {
      overtakenReads.insert(read.id)
      while !advancePinned(read) {}
      endLongRead(read.id)
    }
  }
}
