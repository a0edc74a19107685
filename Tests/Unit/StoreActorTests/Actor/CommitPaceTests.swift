import ApusActors
import ApusStorage
import Testing

@testable import StoreActor

struct CommitPaceTests {
  @Test(arguments: [(200, [2, 8]), (300, [1, 1])])
  func theFirstCommitAndThatOfALongBufferComeEarly(kibibytes: Int, ticks: [Int]) throws {
    let harness = try StoreHarness(commitTicks: 8)
    for expected in ticks {
      try harness.fill("k", kibibytes, value: String(repeating: "v", count: 1000))
      let committed = (1...10).first { _ in
        harness.store.inbox.send(.tick)
        harness.settle()
        return harness.backend.progress.consistentIndex == harness.store.status.applied
      }
      #expect(committed == expected)
    }
  }
}
