public import ApusBase
import Synchronization

/// The quotas of prefixes. etcd has no such series.
public final class QuotaMetrics: MetricGroup {
  public typealias Reading = (prefix: Bytes, resource: String, used: Int, limit: Int)

  private static let labels = ["prefix", "resource"]

  private let source = ScrapeSource<Reading>()
  private let showsPrefixes = Atomic(true)
  private let refusals = registry.counters(
    "apus_prefix_quota_refused_writes_total",
    "Writes that this member refused because of the quota of a prefix.", labels: labels)
  private let delays = registry.counters(
    "apus_prefix_quota_delayed_writes_total",
    "Writes that waited at this member for the write rate of a prefix.", labels: ["prefix"])

  init() {
    Self.registry.computedGauges(
      "apus_prefix_quota_limit",
      "The quota of a prefix: bytes, keys, leases, or write_rate in bytes per second.",
      labels: Self.labels
    ) { [self] in series { $0.limit } }
    Self.registry.computedGauges(
      "apus_prefix_quota_used", "The whole cluster's use of the quota of a prefix.",
      labels: Self.labels
    ) { [self] in series { $0.used } }
  }

  /// - Parameter read: called for each scrape, so a removed quota leaves no gauge behind.
  public func setSource(_ read: @escaping @Sendable () -> [Reading]) {
    source.set(read)
  }

  /// Gives all quotas the same label.
  public func hidePrefixes() { showsPrefixes.store(false, ordering: .relaxed) }

  public func countDelay(prefix: Bytes) {
    delays.series([label(prefix)], namedMax: ClientMetrics.namedMax, others: ["others"]).increment()
  }

  public func countRefusal(prefix: Bytes, resource: String) {
    refusals.series(
      [label(prefix), resource], namedMax: ClientMetrics.namedMax,
      others: ["others", resource]
    ).increment()
  }

  /// Of the quotas that share a label, the fullest is shown, so that alerts still fire.
  private func series(_ value: (Reading) -> Int) -> [[String]: Double] {
    func share(_ reading: Reading) -> Double {
      Double(reading.used) / Double(max(1, reading.limit))
    }
    let series = source.readings.map { ([label($0.prefix), $0.resource], $0) }
    return Dictionary(series) { share($0) >= share($1) ? $0 : $1 }.mapValues { Double(value($0)) }
  }

  /// Escapes byte by byte, because Swift takes different spellings of a Unicode text to be equal.
  private func label(_ prefix: Bytes) -> String {
    guard showsPrefixes.load(ordering: .relaxed) else { return "(hidden)" }
    return prefix.map { GoText.quote([$0]).dropFirst().dropLast() }.joined()
  }
}
