import ApusBase
import ApusTestSupport
import Testing

@testable import RaftActor

@Suite("Which thread writes the log")
struct LogSyncPolicyTests {
  private static let millisecond: UInt64 = 1_000_000
  private static let quick: UInt64 = 150_000

  private static func batch(entries: Int = 1, bytes: Int = 100) -> LogBatch {
    LogBatch(
      sequence: 1,
      entries: (0..<entries).map {
        Entry(
          term: 1, index: UInt64($0) + 1, kind: .normal, data: Bytes(repeating: 0, count: bytes))
      }, mustSync: true)
  }

  /// After a second on a quick disk, of which the loop has used a fifth of its processor.
  private static func proven() -> LogSyncPolicy {
    var policy = LogSyncPolicy()
    for step in 1...100 as ClosedRange<UInt64> {
      policy.synced(took: .nanoseconds(quick), now: .at(step * 10 * millisecond))
      _ = policy.isForLoop(batch(), now: .at(step * 10 * millisecond)) {
        .nanoseconds(step * 2 * millisecond)
      }
    }
    return policy
  }

  private func isForLoop(_ policy: inout LogSyncPolicy, _ batch: LogBatch = batch()) -> Bool {
    policy.isForLoop(batch, now: .at(1_001 * Self.millisecond)) { .zero }
  }

  @Test func theLoopWritesInACalmMomentOnAQuickDisk() {
    var policy = Self.proven()
    #expect(isForLoop(&policy))
  }

  @Test func aDiskHasToProveThatItIsQuick() {
    var policy = LogSyncPolicy()
    var first: Int?
    for step in 1...200 {
      let now = UInt64(step) * 10 * Self.millisecond
      if policy.isForLoop(Self.batch(), now: .at(now), processorTime: { .zero }) {
        first = step
        break
      }
      policy.synced(took: .nanoseconds(Self.quick), now: .at(now))
    }
    #expect((20...100).contains(first ?? 0))
  }

  @Test func muchWorkIsForTwoThreads() {
    var policy = Self.proven()
    #expect(!isForLoop(&policy, Self.batch(entries: LogSyncPolicy.entriesMax + 1)))
    #expect(!isForLoop(&policy, Self.batch(bytes: LogSyncPolicy.bytesMax + 1)))
    var unsynced = Self.batch()
    unsynced.mustSync = false
    #expect(!isForLoop(&policy, unsynced))
    var release = Self.batch()
    release.releaseThrough = 1
    #expect(!isForLoop(&policy, release))
  }

  @Test func aBusyLoopDoesNotWait() {
    var policy = Self.proven()
    let later = 1_010 * Self.millisecond
    let busy = policy.isForLoop(Self.batch(), now: .at(later)) {
      .nanoseconds(206 * Self.millisecond)
    }
    #expect(!busy)
    let calm = policy.isForLoop(Self.batch(), now: .at(later + 10 * Self.millisecond)) {
      .nanoseconds(208 * Self.millisecond)
    }
    #expect(calm)
  }

  @Test func aSlowDiskIsLeftToItsThread() {
    var policy = Self.proven()
    for _ in 0..<16 { policy.synced(took: .nanoseconds(3 * Self.millisecond), now: 0) }
    #expect(!isForLoop(&policy))
    for _ in 0..<64 { policy.synced(took: .nanoseconds(Self.quick), now: 0) }
    #expect(isForLoop(&policy))
  }

  @Test func aStallIsRememberedForLong() {
    var policy = Self.proven()
    let stalledAt = 1_000 * Self.millisecond
    policy.synced(took: LogSyncPolicy.stall, now: .at(stalledAt))
    for _ in 0..<1_000 { policy.synced(took: .nanoseconds(Self.quick), now: .at(stalledAt)) }
    #expect(!isForLoop(&policy))
    let late = stalledAt + LogSyncPolicy.stallMemory.nanoseconds
    #expect(policy.isForLoop(Self.batch(), now: .at(late)) { .nanoseconds(300 * Self.millisecond) })
  }
}
