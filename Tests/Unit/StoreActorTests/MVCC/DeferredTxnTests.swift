import ApusBase
import ApusScheduling
import EtcdAPI
import Foundation
import Testing

@testable import StoreActor

/// Large responses of transactions that write must be able to wait for memory.
@Suite struct DeferredTxnTests {
  private var machine = Machine.fresh

  init() throws {
    try machine.put("large", String(repeating: "v", count: Limits.sliceBytes + 1))
    try machine.put("small", "v")
  }

  /// Also checks that the response is the same, although all keys are deleted before it is read.
  private func isDeferred(_ operations: Etcdserverpb_RequestOp...) throws -> Bool {
    var (atOnce, later, effects) = (machine, machine, ApplyEffects())
    let expected = try atOnce.run(.when(then: operations))
    let (_, deferred) = try later.txn(
      Txn(.when(then: operations)), reads: .later(keys: 1000), leaseExists: { _ in true },
      effects: &effects)
    guard var deferred else { return false }
    later.delete("a", to: "z")
    while try !later.advance(&deferred.reads, visits: 3) {}
    #expect(deferred.answer == expected)
    return true
  }

  @Test func aSingleGetIsDeferredByItsSize() throws {
    #expect(try isDeferred(.put("x"), .range("large")))
    #expect(try isDeferred(.range("large"), .put("large")))
    #expect(try !isDeferred(.put("x"), .range("small"), .range("absent")))
  }

  @Test mutating func keysThatWereDeletedSinceCountAtAnOlderRevision() throws {
    for number in 0..<20 { try machine.put("old/\(number)", "v") }
    let revision = machine.currentRevision
    machine.delete("old/", to: "old0")
    #expect(try isDeferred(.put("x"), .range("old/", to: "old0") { $0.revision = revision }))
    #expect(try !isDeferred(.put("x"), .range("old/", to: "old0")))
  }

  @Test func aRangeBetweenWritesIsDeferredUnlessALaterOneChangesIt() throws {
    let list = Etcdserverpb_RequestOp.range("l", to: "m")
    var wideDelete = Etcdserverpb_RequestOp.delete("b")
    wideDelete.requestDeleteRange.rangeEnd = Data("n".utf8)
    #expect(try isDeferred(.put("l1"), list, .put("m"), .delete("small")))
    #expect(try !isDeferred(.put("x"), list, .put("l1")))
    #expect(try !isDeferred(.put("x"), list, .put("y"), .txn(.when(then: [wideDelete]))))
  }
}
