import ApusBase
import ApusUsage
import Testing

@testable import StoreActor

@Suite struct LoadWindowTests {
  private let shared = SharedLoad()

  private func read(_ key: String, bytes: Int, _ recorder: LoadRecorder) {
    guard let priority = recorder.draw(bytes: bytes) else { return }
    recorder.keep(
      .read, key: Bytes(key.utf8).withUnsafeBytes { ShortKey(beginningOf: $0) }, client: key,
      bytesIn: 0, bytesOut: bytes, priority: priority)
  }

  private func report() -> UsageReport {
    var scan = LoadScan(
      UsageRequest(.load), periods: shared.periods, readable: KeyIntervals([.from([])]))
    while true { if let report = scan.advance(visits: 100) { return report } }
  }

  @Test func lightLoadIsExactAndForgottenAfterAMinute() {
    let recorder = LoadRecorder(shared, seed: 1)
    for number in 0..<500 { read("/a/\(number)", bytes: 10, recorder) }
    for second in 1...60 { shared.change { $0.advance(to: .zero + .seconds(second)) } }
    #expect(report().rows.map(\.figures.reads) == [500] && !report().isEstimate)
    shared.change { $0.advance(to: .zero + .seconds(65)) }
    #expect(report().rows.isEmpty)
  }

  @Test func heavyLoadIsEstimatedInBoundedMemory() {
    let recorder = LoadRecorder(shared, seed: 1)
    for number in 0..<120_000 {
      if number % 20_000 == 0 { shared.change { $0.advance(to: .zero + .seconds(number / 2000)) } }
      read(number % 10 == 0 ? "/busy/\(number)" : "/\(number)/key", bytes: 100, recorder)
      if number % 40_000 == 0 { read("/large/", bytes: 2 << 20, recorder) }
    }
    #expect(shared.periods.allSatisfy { $0.samples.count < LoadWindow.samplesPerPeriod })
    let report = report()
    #expect(report.isEstimate)
    #expect(report.rows.prefix(2).map(\.name) == [Bytes("/busy/".utf8), Bytes("/large/".utf8)])
    #expect(abs(report.rows[0].figures.reads - 12_000) < 1200)
    #expect(report.rows[1].figures.reads == 3)
    #expect(abs(report.total.reads - 120_000) < 4000)
  }
}
