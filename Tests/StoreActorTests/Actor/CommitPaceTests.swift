import ApusActors
import ApusStorage
import Testing

@testable import StoreActor

struct CommitPaceTests {
  @Test(arguments: [(200, 5), (300, 1)])
  func aLongBufferIsCommittedWithTheNextTick(kibibytes: Int, ticks: Int) throws {
    let harness = try StoreHarness(commitTicks: 5)
    try harness.fill("k", kibibytes, value: String(repeating: "v", count: 1000))
    let committed = (1...10).first { _ in
      harness.store.inbox.send(.tick)
      harness.settle()
      return harness.backend.progress.consistentIndex == harness.store.status.applied
    }
    #expect(committed == ticks)
  }
}
