import Foundation
import Testing

@testable import ApusObservability

@Suite struct MetricsReferenceTests {
  /// `APUS_REWRITE_DOCS=1` writes the page before comparing it.
  @Test func docsListTheRegisteredMetrics() throws {
    let page = URL(filePath: #filePath).deletingLastPathComponent()
      .appending(path: "../../../../docs/metrics.md").standardizedFileURL
    if ProcessInfo.processInfo.environment["APUS_REWRITE_DOCS"] != nil {
      try Data(MetricsReference.markdown.utf8).write(to: page)
    }
    let isCurrent = try String(contentsOf: page, encoding: .utf8) == MetricsReference.markdown
    #expect(isCurrent, "regenerate docs/metrics.md with APUS_REWRITE_DOCS=1")
  }

  @Test func everyExportedMetricIsListedWithItsType() {
    let page = MetricsReference.markdown
    let metrics = MemberMetrics(rpcs: [("a.B", "C", .unary)], extensive: true)
    let types = String(decoding: metrics.render(), as: UTF8.self)
      .split(separator: "\n").filter { $0.hasPrefix("# TYPE ") }.map { $0.split(separator: " ") }
    #expect(types.count > 50)
    #expect(types.filter { !page.contains("| `\($0[2])` | \($0[3]) |") }.isEmpty)
  }

  @Test func metricsWithoutASeriesAreListedWithTheirLabels() {
    let row = "| `etcd_network_active_peers` | gauge | `Local`, `Remote` |"
    #expect(MetricsReference.markdown.contains(row))
  }
}
