import ApusBase
import Testing

struct SlicedSyncTests {
  /// Of 64 MiB, written in pieces of 64 KiB.
  private func syncCount(taking times: [Duration]) -> Int {
    var (slices, now, count) = (SlicedSync(), Instant.zero, 0)
    for _ in 0..<1024 {
      slices.wrote(64 << 10, clock: { now }) {
        now = now + times[count % times.count]
        count += 1
      }
    }
    return count
  }

  @Test func slicesAreLongerWhereSyncsAreSlow() {
    #expect(syncCount(taking: [.microseconds(300)]) == 128)
    #expect(syncCount(taking: [.seconds(1) / 64]) == 1 + 15)
    #expect(syncCount(taking: [.seconds(1)]) == 1 + 7)
  }

  @Test func aStallDoesNotLengthenThem() {
    #expect(syncCount(taking: [.microseconds(300), .seconds(1)]) == 128)
  }
}
