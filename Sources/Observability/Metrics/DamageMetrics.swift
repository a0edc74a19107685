/// Damage that the member has found in its own store. etcd has no such series.
public struct DamageMetrics: Sendable {
  public let isDamaged: Gauge
  public let values: Gauge

  init(_ registry: MetricsRegistry) {
    isDamaged = registry.gauge(
      "apus_store_damaged", "1 if this member has found damage in its store, otherwise 0.")
    values = registry.gauge(
      "apus_store_damaged_values",
      "Values in this member's store that have failed their checksum or cannot be read.")
  }
}
