public import ApusBase
import Synchronization

/// The quotas of prefixes. etcd has no such series.
public final class QuotaMetrics: Sendable {
  public typealias Reading = (prefix: Bytes, resource: String, used: Int, limit: Int)

  private static let labels = ["prefix", "resource"]

  private let source = Mutex<(@Sendable () -> [Reading])?>(nil)
  private let refusals: Labelled<Counter>

  init(_ registry: MetricsRegistry) {
    refusals = registry.counters(
      "apus_prefix_quota_refused_writes_total",
      "Writes that this member refused because of the quota of a prefix.", labels: Self.labels)
    registry.computedGauges(
      "apus_prefix_quota_limit",
      "The quota of a prefix: bytes, keys, or write_rate in bytes per second.", labels: Self.labels
    ) { [self] in series { $0.limit } }
    registry.computedGauges(
      "apus_prefix_quota_used", "The whole cluster's use of the quota of a prefix.",
      labels: Self.labels
    ) { [self] in series { $0.used } }
  }

  /// - Parameter read: called for each scrape, so a removed quota leaves no gauge behind.
  public func setSource(_ read: @escaping @Sendable () -> [Reading]) {
    source.withLock { $0 = read }
  }

  public func countRefusal(prefix: Bytes, resource: String) {
    refusals.series(
      [Self.label(prefix), resource], namedMax: ClientMetrics.namedMax,
      others: ["others", resource]
    ).increment()
  }

  private func series(_ value: (Reading) -> Int) -> [[String]: Double] {
    let read = source.withLock { $0 }
    let series = (read?() ?? []).map { ([Self.label($0.prefix), $0.resource], Double(value($0))) }
    return Dictionary(series, uniquingKeysWith: max)
  }

  /// Escapes byte by byte, because Swift takes different spellings of a Unicode text to be equal.
  private static func label(_ prefix: Bytes) -> String {
    prefix.map { GoText.quote([$0]).dropFirst().dropLast() }.joined()
  }
}
