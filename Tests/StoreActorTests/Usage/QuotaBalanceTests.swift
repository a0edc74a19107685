import ApusBase
import ApusUsage
import Testing

@Suite struct QuotaBalanceTests {
  private func balance(_ resource: QuotaResource, _ limit: Int, bytes: Int = 0) -> QuotaBalance {
    var limits = QuotaLimits()
    limits[resource] = limit
    limits.bytesWhenSet = bytes
    return QuotaBalance(limits: limits, keys: 0, bytes: bytes, now: .zero)
  }

  private func put(_ bytes: Int, replacing old: Int? = nil) -> QuotaCharge {
    QuotaCharge(keyBytes: 0, valueBytes: bytes, replacing: old)
  }

  @Test func smallUpdatesPassAboveTheLimitButNotForEver() {
    var balance = balance(.bytes, 1000, bytes: 1_000_000)
    func decide(_ charge: QuotaCharge) -> QuotaBalance.Decision {
      balance.decide(charge, inFlight: QuotaCharge(), now: .zero)
    }
    #expect(decide(put(1)) == .refuse(.bytes))
    #expect(decide(put(2000, replacing: 0)) == .refuse(.bytes))
    for _ in 0..<1000 where decide(put(1000, replacing: 0)) == .admit {
      balance.applied(put(1000, replacing: 0), now: .zero)
    }
    #expect(balance.bytes == 1_250_000)
    // Neither a write that was admitted elsewhere nor a restart grants new headroom.
    balance.applied(put(5000), now: .zero)
    #expect(decide(put(1000, replacing: 0)) == .refuse(.bytes))
    balance = QuotaBalance(limits: balance.limits, keys: 1, bytes: balance.bytes, now: .zero)
    #expect(decide(put(1000, replacing: 0)) == .refuse(.bytes))
    #expect(decide(put(40, replacing: 0)) == .admit)
    #expect(decide(put(5000, replacing: 5000)) == .admit)
  }

  @Test func writesInFlightDelayOthersButRefuseNone() {
    let balance = balance(.bytes, 100_000)
    #expect(balance.decide(put(100), inFlight: put(900), now: .zero) == .admit)
    #expect(balance.decide(put(100), inFlight: put(1000), now: .zero) == .wait)
    #expect(balance.decide(put(90_000), inFlight: put(90_000), now: .zero) == .wait)
  }

  @Test(arguments: [100, 30_000]) func theRateHoldsForValuesOfAnySize(bytes: Int) {
    var (balance, written) = (balance(.writeRate, 10_000), 0)
    let charge = put(bytes, replacing: bytes)
    for step in 0..<10_000 {
      let now = Instant.zero + .milliseconds(10 * step)
      guard balance.decide(charge, inFlight: QuotaCharge(), now: now) == .admit else { continue }
      balance.applied(charge, now: now)
      written += charge.written
    }
    #expect((1_000_000...1_010_000 + charge.written).contains(written))
    #expect((8000...13_000).contains(balance.use(now: .zero + .seconds(100)).writeRate))
    #expect(balance.use(now: .zero + .seconds(130)).writeRate == 0)
  }

  @Test func smallUpdatesPassWhileOtherWritesUseUpTheRate() {
    var balance = balance(.writeRate, 10_000)
    balance.applied(put(1_000_000), now: .zero)
    #expect(balance.decide(put(500), inFlight: QuotaCharge(), now: .zero) == .refuse(.writeRate))
    #expect(balance.decide(put(500, replacing: 480), inFlight: QuotaCharge(), now: .zero) == .admit)
  }

  @Test func catchingUpDoesNotBlockATenantForLong() {
    var balance = balance(.writeRate, 10_000)
    for _ in 0..<10_000 { balance.applied(put(1000), now: .zero) }
    #expect(balance.decide(put(1), inFlight: QuotaCharge(), now: .zero + .seconds(3)) == .admit)
  }
}
