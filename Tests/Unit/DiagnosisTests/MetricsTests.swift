import Testing

@testable import ApusDiagnosis

private let page = """
  # HELP up Whether it is up.
  up 1
  requests_total{code="200",path="/a b"} 3
  requests_total{code="500"} 4.5e1
  sync_seconds_bucket{le="0.001"} 90
  sync_seconds_bucket{le="0.002"} 99
  sync_seconds_bucket{le="+Inf"} 100
  trip_seconds_bucket{To="a",le="0.1"} 1
  trip_seconds_bucket{To="a",le="+Inf"} 2
  trip_seconds_bucket{To="b",le="0.1"} 8
  trip_seconds_bucket{To="b",le="+Inf"} 8
  broken
  """

@Test func seriesOfOneNameAreAddedUp() {
  let metrics = Metrics(text: page)
  #expect(metrics["up"] == 1 && metrics["requests_total"] == 48 && metrics["broken"] == nil)
  #expect(metrics.times("trip_seconds")?.count == 10)
  #expect(metrics.times("none") == nil)
}

@Test func labelsMayHoldAnyText() {
  let series = Metrics(text: #"m{subject="CN=a\\, \"path=\"x\n",path="/b c"} 2"#).series("m").first
  #expect(series?["subject"] == "CN=a\\, \"path=\"x\n")
  #expect(series?["path"] == "/b c" && series?["other"] == nil)
}

@Test(arguments: ["NaN", "+Inf", "1e300"])
func valuesThatFitNoIntegerAreSkipped(value: String) {
  #expect(Metrics(text: "m \(value)")["m"] == nil)
}

@Test func quantilesAreSpansOfTheBuckets() {
  let times = Metrics(text: page).times("sync_seconds")
  #expect(times?.quantile(0.5) == .init(above: 0, within: 0.001))
  #expect(times?.quantile(0.99) == .init(above: 0.001, within: 0.002))
  #expect(times?.quantile(1) == .init(above: 0.002, within: .infinity))
}

@Test func laterCountsCanBeTakenAlone() throws {
  func page(_ count: Int) -> Metrics {
    Metrics(text: "t_bucket{le=\"0.001\"} 90\nt_bucket{le=\"+Inf\"} \(count)")
  }
  let later = try #require(page(150).increase(of: "t", since: page(100))?.times("t"))
  #expect(later.quantile(0.01) == .init(above: 0.001, within: .infinity))
  // The member was started again in between.
  #expect(page(100).increase(of: "t", since: page(150)) == nil)
  #expect(page(150).increase(of: "t", since: page(150))?.times("t")?.count == 0)
}

@Test func aClockIsKnownToTheSecond() {
  let date = "Sun, 06 Nov 1994 08:49:37 GMT"
  let lead = MemberFigures.clockLead(date: date, sent: 784_111_776.5, received: 784_111_777.25)
  // The member's clock showed 37 s at some moment between 36.5 s and 37.25 s of the local clock.
  #expect(lead?.lowerBound == -0.25 && lead?.upperBound == 1.5)
  #expect(MemberFigures.clockLead(date: "yesterday", sent: 1, received: 2) == nil)
}
