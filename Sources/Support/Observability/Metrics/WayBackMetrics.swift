import Synchronization

/// Whether etcd could start on this member's data directory.
public final class WayBackMetrics: Sendable {
  public struct State: Sendable {
    /// The release that is meant to start on the directory, such as `3.5`.
    let release: String
    let isOpen: Bool
    /// The cluster version in etcd's database, once this process has written one.
    public let storageVersion: String?

    public init(release: String, isOpen: Bool, storageVersion: String?) {
      self.release = release
      self.isOpen = isOpen
      self.storageVersion = storageVersion
    }
  }

  public let databaseAge: Gauge
  public let databaseBytes: Gauge
  public let exports: Counter
  public let isExportFailing: Gauge
  private let current = Mutex<State?>(nil)

  /// Nil while the member keeps no files for etcd.
  public var state: State? {
    get { current.withLock { $0 } }
    set { current.withLock { $0 = newValue } }
  }

  init(_ registry: MetricsRegistry) {
    databaseAge = registry.gauge(
      "apus_etcd_db_age_seconds", "Age of the oldest change that member/snap/db lacks, or 0.")
    databaseBytes = registry.gauge("apus_etcd_db_size_bytes", "Size of member/snap/db, or 0.")
    exports = registry.counter("apus_etcd_db_exports_total", "Rewrites of member/snap/db.")
    isExportFailing = registry.gauge(
      "apus_etcd_db_export_failing", "1 if the last rewrite of member/snap/db failed, otherwise 0.")
    registry.computedGauges(
      "apus_way_back_open",
      "With --compatible-with, 1 if that release of etcd can start on the data directory.",
      labels: ["release"]
    ) { [weak self] in
      self?.state.map { [[$0.release]: $0.isOpen ? 1 : 0] } ?? [:]
    }
  }
}
