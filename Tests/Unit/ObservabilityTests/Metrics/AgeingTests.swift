import ApusBase
import Testing

@testable import ApusObservability

@Suite struct AgeingTests {
  @Test func aFullTableForgetsOnlyItsIdleSeries() {
    let counters = Labelled(["client"]) { Counter() }
    func series(_ name: String, minute: Int) -> Counter {
      counters.series([name], namedMax: 4, others: ["others"], now: .zero + .seconds(60 * minute))
    }
    let kept = series("kept", minute: 0)
    for name in ["idle", "idle too", "busy"] { series(name, minute: 0).increment() }
    for name in ["busy", "early"] { series(name, minute: 9).increment() }
    series("late", minute: 10).increment()
    kept.increment()
    #expect(
      counters.sorted().map { "\($0.values[0]) \($0.metric.value)" }
        == ["busy 2", "kept 1", "late 1", "others 1"])
  }

  @Test func recentIncreasesCoverTenMinutes() {
    let metrics = MemberMetrics(rpcs: [])
    let start = Instant.now
    metrics.server.leaderChangesSeen.increment(by: 500)
    for step in 1...100 {
      metrics.server.leaderChangesSeen.increment()
      metrics.recent.sample(now: start + RecentMetrics.period * step)
    }
    let page = String(decoding: metrics.render(), as: UTF8.self)
    #expect(page.contains("series=\"server_leader_changes_seen_total\"} 20\n"))
  }
}
