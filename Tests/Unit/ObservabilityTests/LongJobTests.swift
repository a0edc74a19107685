import ApusBase
import Testing

@testable import ApusObservability

/// The list of jobs is shared by all tests, so each one marks its job with a peer of its own.
@Suite struct LongJobTests {
  private func readings(_ peer: MemberID) -> [LongJob.Reading] {
    LongJob.running.filter { $0.peer == peer }
  }

  private func series(_ peer: MemberID) -> [Substring] {
    String(decoding: MemberMetrics(rpcs: []).render(), as: UTF8.self).split(separator: "\n")
      .filter { $0.contains("peer=\"\(peer.hex)\"") }
  }

  @Test func onlyAJobThatTakesLongIsLogged() throws {
    let job = LongJob(
      .repair, .init("fetching a snapshot", verb: "received"), total: 200, peer: 0xa1)
    defer { job.end() }
    job.advance(by: 30)
    job.advance(by: 20)
    let collector = LineCollector()
    let time = LogTime(seconds: 0, nanoseconds: 0)
    let log = EtcdLogger(sink: LogSink(LogOptions(), clock: { time }, write: collector.append))
    let began = try #require(readings(0xa1).first).began
    LongJobLog.write(readings(0xa1), at: began + .seconds(4), to: log)
    #expect(collector.lines.isEmpty)
    LongJobLog.write(readings(0xa1), at: began + .seconds(14), to: log)
    let expected =
      #""msg":"fetching a snapshot","job":"repair","remote-peer-id":"a1","received-bytes":50,"#
      + #""total-bytes":200,"percent":25,"elapsed":"14s"}"#
    #expect(collector.lines.joined().contains(expected))
  }

  @Test func theMetricsFollowThePhaseAndEndWithTheJob() {
    let job = LongJob(.send, .init("first"), peer: 0xa2)
    job.advance(by: 7)
    #expect(series(0xa2).map { $0.hasPrefix("apus_long_job_seconds{") } == [true])
    job.begin(.init("second"), total: 8)
    job.advance(by: 2)
    let ratio: Substring =
      #"apus_long_job_progress_ratio{kind="send",peer="a2",phase="second"} 0.25"#
    #expect(series(0xa2).count == 2 && series(0xa2).first == ratio)
    job.end()
    job.advance(by: 1)
    #expect(series(0xa2).isEmpty)
  }

  @Test func aWrongEstimateStaysInRangeAndAnAbandonedJobEnds() {
    do {
      let job = LongJob(.hash, .init("hashing"), total: 1, peer: 0xa3)
      job.advance(to: .max)
      #expect(readings(0xa3).first?.fraction == 1)
      job.advance(by: .max)
      #expect(readings(0xa3).first?.fraction == 0)
      withExtendedLifetime(job) {}
    }
    #expect(readings(0xa3).isEmpty)
  }
}
