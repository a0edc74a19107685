import ApusBase

/// Related metrics, each of which is declared as a property whose initial value registers it:
///
///     public let granted = registry.counter("etcd_debugging_lease_granted_total", "Leases granted.")
protocol MetricGroup: Sendable {
  /// Only for ``init(_:)``, which provides the ``registry``.
  init()
}

/// Passes the registry to the initial values of properties, which cannot use an initializer's argument.
private let currentRegistry = TaskLocal<MetricsRegistry?>(wrappedValue: nil)

extension MetricGroup {
  init(_ registry: MetricsRegistry) {
    self = currentRegistry.withValue(registry) { Self() }
  }

  /// The registry of the group that is being created.
  static var registry: MetricsRegistry {
    guard let registry = currentRegistry.get() else {
      preconditionFailure("a group of metrics must be created with a registry")
    }
    return registry
  }

  /// 1 ms to 8 s: etcd's buckets for disk and request times.
  static var timeBounds: [Double] { Histogram.exponential(0.001, 2, 14) }
}
