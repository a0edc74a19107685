import ApusBase
import ApusTestSupport
import Testing

@testable import ApusClientAPI

@Suite struct StallGuardTests {
  private static let tick: Duration = .nanoseconds(100)

  /// Ten ticks, the last at 1000.
  private func running() -> StallGuard {
    var stall = StallGuard(tickInterval: Self.tick)
    for number in UInt64(1)...10 {
      stall.tick(now: Instant(nanoseconds: 100 * number), id: number)
    }
    return stall
  }

  @Test func noProofWhileTimePasses() {
    #expect(StallGuard(tickInterval: Self.tick).mustProve(now: 0), "before the first tick")
    let stall = running()
    #expect(!stall.mustProve(now: 1250) && stall.mustProve(now: 1301))
  }

  /// The tick that runs first after a pause does not end the doubt.
  @Test func aTickAfterAPauseProvesNothing() {
    var stall = running()
    stall.tick(now: 5000, id: 70)
    #expect(stall.mustProve(now: 5001))
    stall.tick(now: 5100, id: 80)
    #expect(stall.mustProve(now: 5101))
    stall.confirmed(id: 69)
    stall.confirmed(id: 70)
    #expect(stall.mustProve(now: 5101), "asked before the pause was noticed")
    stall.confirmed(id: 71)
    #expect(!stall.mustProve(now: 5101))
  }
}
