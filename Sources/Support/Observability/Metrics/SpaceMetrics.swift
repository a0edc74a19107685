/// What the member has done by itself to free disk space. etcd has no such series.
public struct SpaceMetrics: MetricGroup {
  public let compactions = registry.counter(
    "apus_space_compactions_total",
    "Compactions that this member started to reclaim space (--space-policy=auto).")
  public let defragmentations = registry.counter(
    "apus_space_defragmentations_total",
    "Automatic defragmentations that returned free space to the file system.")
}
