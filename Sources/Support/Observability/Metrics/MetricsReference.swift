/// The page `docs/metrics.md`, generated from the registry so that it lists what a member exports.
enum MetricsReference {
  /// A metric is listed in the first section with a prefix that its name has.
  private static let sections: [(title: String, prefixes: [String])] = [
    ("Server and Raft", ["etcd_server_", "etcd_cluster_"]),
    ("Disk", ["etcd_disk_", "etcd_snap_"]),
    ("Key-value store", ["etcd_mvcc_"]),
    ("Network", ["etcd_network_"]),
    ("gRPC", ["grpc_"]),
    ("Apus only", ["apus_"]),
    ("Watches, leases, compaction and other debugging metrics", ["etcd_debugging_"]),
    ("Process", [""]),
  ]

  private static let introduction = """
    # Metrics

    Each member exports these metrics in the Prometheus text format at `/metrics`, on its client
    URLs and on `--listen-metrics-urls`. This page is generated from the metrics registry in
    `Sources/Support/Observability/Metrics`, and a test fails if it is out of date. To regenerate it, run
    `APUS_REWRITE_DOCS=1 scripts/test unit --filter MetricsReference`.

    - Metrics whose names start with `apus_` exist only in Apus. The others have the same names,
      types, labels and buckets as in etcd, so some gauges end in `_total`.
    - A metric with labels appears only once it has at least one series.
    - `grpc_server_handling_seconds` is exported only with `--metrics=extensive`.
    - The `client` label is `user:NAME`, `certificate:NAME` or `address:HOST`. Each metric names up
      to \(ClientMetrics.namedMax) clients. It then forgets those that it has not counted for ten minutes, and
      counts further clients as `others`.
    - Series with a peer's ID are kept for the last eight members that were removed.

    """

  static var markdown: String {
    let descriptors = MemberMetrics(rpcs: [], extensive: true).registry.descriptors
    let metrics = Dictionary(grouping: descriptors) { metric in
      sections.firstIndex { $0.prefixes.contains { metric.name.hasPrefix($0) } }
    }
    var text = introduction
    for (index, section) in sections.enumerated() {
      text += "\n## \(section.title)\n\n"
      text += "| Metric | Type | Labels | Description |\n| --- | --- | --- | --- |\n"
      for metric in metrics[index] ?? [] { text += row(metric) }
    }
    return text
  }

  private static func row(_ metric: MetricsRegistry.Descriptor) -> String {
    let labels = metric.labels.map { "`\($0)`" }.joined(separator: ", ")
    return "| `\(metric.name)` | \(metric.kind.rawValue) | \(labels) | \(metric.help) |\n"
  }
}
