import Synchronization

/// Whether etcd could start on this member's data directory.
public final class WayBackMetrics: MetricGroup {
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

  private struct Lister { var paths: @Sendable () -> [String] = { [] } }

  public let databaseAge = registry.gauge(
    "apus_etcd_db_age_seconds", "Age of the oldest change that member/snap/db lacks, or 0.")
  public let databaseBytes = registry.gauge(
    "apus_etcd_db_size_bytes", "Size of member/snap/db, or 0.")
  public let replayBytes = registry.gauge(
    "apus_etcd_db_replay_bytes", "Upper estimate of the writes that member/snap/db lacks.")
  public let exports = registry.counter("apus_etcd_db_exports_total", "Rewrites of member/snap/db.")
  public let appends = registry.counter(
    "apus_etcd_db_appends_total", "Updates of member/snap/db that only appended to it.")
  public let isExportFailing = registry.gauge(
    "apus_etcd_db_export_failing", "1 if the last update of member/snap/db failed, otherwise 0.")
  private let current = Mutex<State?>(nil)
  private let keptFiles = Mutex(Lister())

  /// - Parameter paths: is called for each scrape.
  public func listKeptFiles(with paths: @escaping @Sendable () -> [String]) {
    keptFiles.withLock { $0.paths = paths }
  }

  /// Nil while the member keeps no files for etcd.
  public var state: State? {
    get { current.withLock { $0 } }
    set { current.withLock { $0 = newValue } }
  }

  init() {
    Self.registry.computedGauges(
      "apus_way_back_open",
      "With --compatible-with, 1 if that release of etcd can start on the data directory.",
      labels: ["release"]
    ) { [weak self] in
      self?.state.map { [[$0.release]: $0.isOpen ? 1 : 0] } ?? [:]
    }
    Self.registry.computedGauges(
      "apus_kept_files", "1 for each old copy of the data that lies in the data directory.",
      labels: ["path"]
    ) { [weak self] in
      let paths = self?.keptFiles.withLock { $0 }.paths() ?? []
      return paths.reduce(into: [:]) { $0[[$1]] = 1 }
    }
  }
}
