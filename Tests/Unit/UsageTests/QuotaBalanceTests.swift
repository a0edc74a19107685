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
      balance.decide(charge, inFlight: QuotaCharge())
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
    #expect(balance.decide(put(100), inFlight: put(900)) == .admit)
    #expect(balance.decide(put(100), inFlight: put(1000)) == .wait)
    #expect(balance.decide(put(90_000), inFlight: put(90_000)) == .wait)
  }

  @Test func theReportedRateIsThatOfTheLastSeconds() {
    var balance = balance(.writeRate, 10_000)
    for step in 0..<1000 { balance.applied(put(968), now: .zero + .milliseconds(100 * step)) }
    #expect((9000...11_000).contains(balance.use(now: .zero + .seconds(100)).writeRate))
    #expect(balance.use(now: .zero + .seconds(130)).writeRate == 0)
  }

  @Test func catchingUpDoesNotSlowATenantForLong() {
    var balance = balance(.writeRate, 10_000)
    for _ in 0..<10_000 { balance.applied(put(1000), now: .zero) }
    #expect(balance.allowance(inFlight: 0, now: .zero).bytesPerSecond > 5000)
    #expect(balance.allowance(inFlight: 0, now: .zero + .seconds(6)).spareBytes > 0)
  }

  @Test func leasesThatFillTheStoreAreNamedInsteadOfASmallPrefix() {
    var report = UsageReport(.largest)
    report.total.liveBytes = 200_000
    report.rows = [UsageRow(name: Bytes("/blue/".utf8), isPrefix: true, figures: report.total)]
    report.leases = [UsageReport.Leases(user: Bytes("red".utf8), count: 100_000)]
    #expect(
      UsageReport(json: report.json)?.highlights == [#"100,000 leases of user "red" (4.8 MB)"#])
  }
}
