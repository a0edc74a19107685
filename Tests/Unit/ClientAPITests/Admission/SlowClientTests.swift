import ApusBase
import ApusScheduling
import Testing

@testable import ApusClientAPI

/// A client has been offered 3 MB, and the member holds back 100 MB of its events.
struct SlowClientTests {
  /// - Returns: the second at which it may be disconnected.
  private func stall(bytesPerSecond: Int, isRefusing: Bool = true, every step: Int = 1) -> Int? {
    var account = ConnectionAccount(MemoryBudget())
    var heldBack = Permit(of: account.waitingEvents, bytes: 100_000_000)
    defer { heldBack.resize(to: 0) }
    account.setUnread(bytes: 3_000_000)
    for second in stride(from: 5, to: 60, by: step) {
      let now = Instant.zero + .seconds(second)
      account.observe(delivered: second * bytesPerSecond, isRefusing: isRefusing, now: now)
      if account.isStalled { return second }
    }
    return nil
  }

  @Test(arguments: [1, 5]) func theClockAndTheOfferedBytesDecide(step: Int) {
    #expect(stall(bytesPerSecond: 90_000, every: step) == 10)
    #expect(stall(bytesPerSecond: 110_000, every: step) == nil)
  }

  @Test func aClientThatRefusesNothingIsNotSlow() {
    #expect(stall(bytesPerSecond: 0, isRefusing: false) == nil)
  }
}
