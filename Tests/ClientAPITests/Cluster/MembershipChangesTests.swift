import ApusBase
import ApusTestSupport
import RaftActor
import Testing

@testable import ApusClientAPI

@Suite final class MembershipChangesTests {
  private var changes = MembershipChanges(lossTimeout: .nanoseconds(100))

  private func next(leader: MemberID = 9, now: Instant) -> UInt64? {
    changes.next(leader: leader, now: now)?.id
  }

  private func change(_ id: UInt64) -> ConfChange { ConfChange(id: id, kind: .addNode, nodeID: id) }

  @Test func changesGoOneAtATime() {
    changes.add(change(1))
    changes.add(change(2))
    #expect(next(now: 0) == 1)
    #expect(next(now: 99) == nil)
    changes.finish(1)
    #expect(next(now: 99) == 2)
  }

  /// A change may be lost with a leader: it holds up the next for a while only.
  @Test func aLostChangeDoesNotHoldUpOthersForEver() {
    changes.add(change(1))
    changes.add(change(2))
    _ = next(now: 0)
    #expect(next(now: 100) == 2)
  }

  @Test func aChangeThatFoundNoLeaderIsOfferedAgain() {
    changes.add(change(1))
    _ = next(now: 0)
    let isOpen = changes.cameBack(1)
    #expect(isOpen)
    #expect(next(now: 1) == 1)
    changes.finish(1)
    let isStillOpen = changes.cameBack(1)
    #expect(!isStillOpen)
    #expect(changes.isEmpty)
  }

  @Test func aLeaderIsRemovedOnceAnotherLeads() {
    changes.add(change(1), leaving: 9, patience: 50)
    changes.add(change(2))
    #expect(next(now: 0) == 2)
    changes.finish(2)
    #expect(next(now: 49) == nil)
    #expect(next(leader: 8, now: 49) == 1)
  }

  @Test func aLeaderThatDoesNotStepDownIsRemovedAllTheSame() {
    changes.add(change(1), leaving: 9, patience: 50)
    #expect(next(now: 50) == 1)
  }
}
