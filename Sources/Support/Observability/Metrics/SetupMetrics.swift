import ApusBase
import Synchronization

/// The program, disks and flags with which a member runs. etcd has no such series.
public struct SetupMetrics: MetricGroup {
  public let unknownInitialMembers = registry.gauge(
    "apus_initial_cluster_unknown_members",
    "Members in --initial-cluster that have never belonged to this member's cluster.")
  public let unlistedMembers = registry.gauge(
    "apus_initial_cluster_unlisted_members",
    "Members that --initial-cluster omits, if this member could found a cluster without them.")
  public let outdatedMembers = registry.gauge(
    "apus_initial_cluster_outdated_members",
    "Members whose peer URLs in this member's --initial-* flags are no longer in use.")
  public let hasForceFlag = registry.gauge(
    "apus_force_new_cluster", "1 if this member runs with --force-new-cluster, otherwise 0.")
  public let isPermanentLearner = registry.gauge(
    "apus_permanent_learner",
    "1 if this member is a learner that is not meant to be promoted, otherwise 0.")
  public let isServingLearner = registry.gauge(
    "apus_serving_learner",
    "1 if this member is a learner and runs with --serving-learner, otherwise 0.")
  public let learnerLag = registry.gauge(
    "apus_learner_lag_seconds",
    "A permanent learner has every write that is older than this. 0 on other members.")
  public let authToken = registry.gauges(
    "apus_auth_token_info",
    "Kind of token that this member accepts, and the SHA-256 of its public key, as labels.",
    labels: ["kind", "key"])
  public let isAuthEnabled = registry.gauge(
    "apus_auth_enabled", "1 if authentication is enabled, otherwise 0.")
  public let settings = registry.gauges(
    "apus_setting", "The settings that doctor compares: a number, or 1 for on and 0 for off.",
    labels: ["name"])
  private let directories = Directories()

  init() {
    Self.registry.gauges("apus_build_info", "Version of Apus, as a label.", labels: ["version"])
      .series(ProductVersion.apus).set(1)
    Self.registry.computedGauges(
      "apus_disk_free_bytes", "Free space on the file system of the store (data) or the WAL (wal).",
      labels: ["use"]
    ) { [directories] in
      directories.byLabel.withLock { $0 }
        .compactMapValues { Directory.freeBytes(at: $0).map(Double.init) }
    }
  }

  /// Names the directories whose free space each scrape measures.
  public func setDirectories(data: String, wal: String) {
    directories.byLabel.withLock { $0 = [["data"]: data, ["wal"]: wal] }
  }
}

private final class Directories: Sendable {
  let byLabel = Mutex<[[String]: String]>([:])
}
