import ApusBase
import Testing

@testable import RaftActor

@Suite struct ProposalLedgerTests {
  private func payload(_ id: UInt64) -> Bytes {
    InternalRequestEnvelope.wrap(.put, payload: [], requestID: id, username: [], authRevision: 0)
  }

  /// The IDs that are lost of the batches [1, 2], [3] and [4, 5] of term 2 and [6] of term 3.
  private func lost(after log: [(term: Term, id: UInt64)], forgetting tick: Int = 0) -> [UInt64] {
    var ledger = ProposalLedger()
    for (number, ids) in ([[1, 2], [3], [4, 5], [6]] as [[UInt64]]).enumerated() {
      ledger.add(
        .init(
          term: number < 3 ? 2 : 3, number: UInt64(number), tick: number, ids: ids[...],
          payloads: ids.map(payload)[...]))
    }
    ledger.forget(before: tick)
    return ledger.committed(log.map { Entry(term: $0.term, index: 0, data: payload($0.id)) })
  }

  @Test func entriesOfOthersProveNothing() {
    #expect(lost(after: [(1, 90), (2, 91), (2, 1), (2, 2), (2, 92)]) == [])
  }

  @Test func aLaterTermProvesTheRestOfItsPredecessorLost() {
    #expect(lost(after: [(2, 1), (3, 90)]) == [2, 3, 4, 5])
    #expect(lost(after: [(4, 90), (5, 91)]) == [1, 2, 3, 4, 5, 6])
  }

  @Test func aLaterBatchProvesEarlierOnesLost() {
    #expect(lost(after: [(2, 4), (2, 5), (3, 6), (4, 90)]) == [1, 2, 3])
  }

  @Test func aFenceProvesEarlierBatchesLostOnceItIsReached() {
    var ledger = ProposalLedger()
    for id: UInt64 in [1, 3] {
      ledger.add(.init(term: 2, number: id, tick: 0, ids: [id], payloads: [payload(id)]))
    }
    // The leader of another term knows nothing about these batches.
    ledger.fenced(number: 4, at: 9, term: 3)
    ledger.fenced(number: 2, at: 10, term: 2)
    let lost = [9, 10, 11].map { ledger.reached($0) }
    #expect(lost == [[], [1], []])
  }

  @Test func aForgottenBatchIsNeverLost() {
    #expect(lost(after: [(2, 1), (2, 2), (2, 3), (3, 90)], forgetting: 1) == [4, 5])
  }
}
