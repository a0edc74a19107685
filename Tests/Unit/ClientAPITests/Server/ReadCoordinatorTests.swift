import ApusBase
import ApusHTTP
import ApusTestSupport
import StoreActor
import Testing

@testable import ApusClientAPI

@Suite struct ReadCoordinatorTests {
  private func read(_ id: UInt64) -> StoreRead { StoreRead(id: id, kind: .leases) }

  @Test func readsThatArriveDuringARoundJoinTheNextOne() {
    var reads = ReadCoordinator(giveUpAfter: .nanoseconds(7_000))
    reads.add(read(1), now: 0)
    reads.begin(id: 100, now: 0)
    reads.add(read(2), now: 1)
    #expect(!reads.wantsRound)
    #expect(reads.confirmed(id: 99).isEmpty)
    #expect(reads.confirmed(id: 100).map(\.id) == [1])
    #expect(reads.wantsRound)
    reads.begin(id: 101, now: 2)
    #expect(reads.confirmed(id: 100).isEmpty, "an answer to an older round confirms nothing")
    #expect(reads.confirmed(id: 101).map(\.id) == [2])
    #expect(!reads.wantsRound)
  }

  @Test func aRetryHasANewIDAndAnyOfThemConfirms() {
    var reads = ReadCoordinator(retryAfter: .nanoseconds(500), giveUpAfter: .nanoseconds(7_000))
    reads.add(read(1), now: 0)
    reads.begin(id: 1, now: 0)
    #expect(!reads.wantsRetry(now: 499, leaderChanged: false))
    #expect(reads.wantsRetry(now: 10, leaderChanged: true))
    #expect(reads.wantsRetry(now: 500, leaderChanged: false))
    reads.retry(id: 2, now: 500)
    #expect(!reads.wantsRetry(now: 501, leaderChanged: false))
    #expect(reads.confirmed(id: 1).map(\.id) == [1])
  }

  @Test func aRoundIsGivenUpInTheEnd() {
    var reads = ReadCoordinator(retryAfter: .nanoseconds(500), giveUpAfter: .nanoseconds(7_000))
    reads.add(read(1), now: 100)
    reads.begin(id: 1, now: 200)
    #expect(reads.expired(now: 7_099).isEmpty)
    #expect(reads.expired(now: 7_100).map(\.id) == [1])
    #expect(reads.confirmed(id: 1).isEmpty)
  }
}

@Suite struct WaitingCallsTests {
  @Test func everyCallLeavesOnce() {
    var waiters = WaitingCalls()
    for id in UInt64(1)...5 {
      waiters.add(
        id, .step(nil) { _ in }, isWrite: id % 2 == 1, now: 0,
        deadline: Instant(nanoseconds: 100 + id))
    }
    #expect(waiters.writes == 3)
    #expect(waiters.take(3) != nil)
    #expect(waiters.take(3) == nil)
    #expect(waiters.writes == 2)
    #expect(waiters.expired(now: 100).isEmpty)
    #expect(waiters.expired(now: 104) == [1, 2, 4])
    #expect(waiters.expired(now: 1_000) == [5])
    for id in UInt64(1)...5 { _ = waiters.take(id) }
    #expect(waiters.count == 0 && waiters.writes == 0)
  }
}

@Suite struct GatewayMethodTests {
  @Test func unknownMethodsAreNamedAsInGo() {
    #expect(
      APIMethod.unknown(path: "/etcdserverpb.KV/Nope").message
        == "unknown method Nope for service etcdserverpb.KV")
    #expect(APIMethod.unknown(path: "/no.Such/M").message == "unknown service no.Such")
    #expect(
      APIMethod.unknown(path: "/etcdserverpb.KV/").message
        == "unknown method  for service etcdserverpb.KV")
    #expect(APIMethod.unknown(path: "/x.Y/").message == "unknown service x.Y")
    #expect(APIMethod.unknown(path: "/a/b/C").message == "unknown service a/b")
    #expect(
      APIMethod.unknown(path: "/nothing").message == #"malformed method name: "/nothing""#)
  }
}
