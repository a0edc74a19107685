/// What the member has done by itself to have room. etcd has no such series.
public struct SpaceMetrics: Sendable {
  public let compactions: Counter
  public let defragmentations: Counter

  init(_ registry: MetricsRegistry) {
    let p = "apus_space_"
    compactions = registry.counter(
      p + "compactions_total",
      "Compactions that this member started to reclaim space (--space-policy=auto).")
    defragmentations = registry.counter(
      p + "defragmentations_total",
      "Automatic defragmentations that returned free space to the file system.")
  }
}
