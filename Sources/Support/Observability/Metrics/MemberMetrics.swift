import ApusBase
import ApusCompatibility

/// The metrics of one member, under etcd's names, types and buckets.
///
/// Types follow etcd even where the name says otherwise (gauges that end in `_total`), because
/// exporters compare them.
public struct MemberMetrics: Sendable {
  public let registry: MetricsRegistry
  public let server: ServerMetrics
  public let info: InfoMetrics
  public let setup: SetupMetrics
  public let wayBack: WayBackMetrics
  public let health: HealthMetrics
  public let disk: DiskMetrics
  public let mvcc: MVCCMetrics
  public let watch: WatchMetrics
  public let lease: LeaseMetrics
  public let space: SpaceMetrics
  public let quotas: QuotaMetrics
  public let damage: DamageMetrics
  public let certificates: CertificateMetrics
  public let backup: BackupMetrics
  public let autopilot: AutopilotMetrics
  public let clients: ClientMetrics
  public let network: NetworkMetrics
  public let grpc: GRPCMetrics
  public let http: HTTPMetrics
  public let recent: RecentMetrics
  public let lostAuditLines: Counter
  public let exportedSpans: Counter
  public let droppedSpans: Counter

  /// - Parameter extensive: `--metrics=extensive`: RPC latency histograms as well.
  public init(rpcs: [GRPCMetrics.RPC], extensive: Bool = false) {
    let registry = MetricsRegistry()
    self.registry = registry
    server = ServerMetrics(registry)
    info = InfoMetrics(registry)
    setup = SetupMetrics(registry)
    wayBack = WayBackMetrics(registry)
    health = HealthMetrics(registry)
    disk = DiskMetrics(registry)
    mvcc = MVCCMetrics(registry)
    watch = WatchMetrics(registry)
    lease = LeaseMetrics(registry)
    space = SpaceMetrics(registry)
    quotas = QuotaMetrics(registry)
    damage = DamageMetrics(registry)
    certificates = CertificateMetrics(registry)
    backup = BackupMetrics(registry)
    autopilot = AutopilotMetrics(registry)
    clients = ClientMetrics(registry)
    network = NetworkMetrics(registry)
    grpc = GRPCMetrics(registry, rpcs: rpcs, extensive: extensive)
    http = HTTPMetrics(registry)
    recent = RecentMetrics(registry, server, disk, network)
    lostAuditLines = registry.counter(
      "apus_audit_lost_lines_total",
      "Lines of the audit log that were dropped because its disk was full or too slow.")
    exportedSpans = registry.counter(
      "apus_tracing_exported_spans_total", "Spans that the collector has accepted.")
    droppedSpans = registry.counter(
      "apus_tracing_dropped_spans_total",
      "Spans that were dropped because the collector was unreachable, too slow or rejected them.")
    LongJobMetrics.register(in: registry)
    ProcessMetrics.register(in: registry)
  }

  /// 1 for each raised alarm; one that was cleared falls to 0. Clients can raise an alarm for any
  /// member ID, so only a few cleared ones are kept.
  public func setAlarms(_ raised: [(member: String, kind: String)]) {
    for (values, gauge) in server.alarms.sorted()
    where !raised.contains(where: { [$0.member, $0.kind] == values }) {
      gauge.set(0)
      if server.alarms.count > raised.count + 16 { server.alarms.remove(values) }
    }
    for (member, kind) in raised { server.alarms.series(member, kind).set(1) }
  }

  /// The body of `GET /metrics`, as `text/plain; version=0.0.4; charset=utf-8`.
  public func render() -> [UInt8] { registry.render() }
}

/// Fed by the Raft node, the client server and the apply loop; the quota by the configuration.
public struct ServerMetrics: MetricGroup {
  public let hasLeader = registry.gauge(
    "etcd_server_has_leader", "1 if this member knows a leader, else 0.")
  public let term = registry.gauge("apus_raft_term", "The Raft term of this member.")
  public let isLeader = registry.gauge(
    "etcd_server_is_leader", "1 if this member is the leader, else 0.")
  public let isLearner = registry.gauge(
    "etcd_server_is_learner", "1 if this member is a learner, else 0.")
  public let leaderChangesSeen = registry.counter(
    "etcd_server_leader_changes_seen_total", "The number of leader changes seen.")
  public let learnerPromoteSuccesses = registry.counter(
    "etcd_server_learner_promote_successes",
    "Successful learner promotions while this member was leader.")
  /// Label: the error's text.
  public let learnerPromoteFailures = registry.counters(
    "etcd_server_learner_promote_failures",
    "Failed learner promotions while this member was leader.", labels: ["Reason"])
  public let heartbeatSendFailures = registry.counter(
    "etcd_server_heartbeat_send_failures_total", "Heartbeats the leader sent too late.")
  public let snapshotApplyInProgress = registry.gauge(
    "etcd_server_snapshot_apply_in_progress_total",
    "1 while a received snapshot is being installed.")
  public let proposalsCommitted = registry.gauge(
    "etcd_server_proposals_committed_total", "Index of the last committed Raft entry.")
  public let proposalsApplied = registry.gauge(
    "etcd_server_proposals_applied_total", "Index of the last applied Raft entry.")
  public let proposalsPending = registry.gauge(
    "etcd_server_proposals_pending", "Proposals waiting for commit.")
  public let proposalsFailed = registry.counter(
    "etcd_server_proposals_failed_total", "Proposals that were rejected or timed out.")
  /// Labels: type (`Put`, `Txn`, ...), success (`true`, `false`).
  public let requestDuration = registry.histograms(
    "etcd_server_request_duration_seconds", "Latency of requests that go through Raft.",
    labels: ["type", "success"], bounds: timeBounds)
  /// Labels: version (`v3`), op (`Put`, ...), success.
  public let applyDuration = registry.histograms(
    "etcd_server_apply_duration_seconds", "Latency of applying one Raft entry.",
    labels: ["version", "op", "success"], bounds: Histogram.exponential(0.0001, 2, 20))
  public let rangeDuration = registry.histograms(
    "etcd_server_range_duration_seconds", "Latency of range requests in the store.",
    labels: ["success"], bounds: Histogram.exponential(0.0001, 2, 20))
  public let slowApplies = registry.counter(
    "etcd_server_slow_apply_total", "Applies slower than --warning-apply-duration.")
  public let slowReadIndexes = registry.counter(
    "etcd_server_slow_read_indexes_total", "Read index responses that arrived late.")
  public let readIndexesFailed = registry.counter(
    "etcd_server_read_indexes_failed_total", "Read index requests that failed.")
  public let quotaBackendBytes = registry.gauge(
    "etcd_server_quota_backend_bytes", "Space quota of the database in bytes.")
  /// Labels: type (`unary`, `stream`), client_api_version (`unknown` if not sent).
  public let clientRequests = registry.counters(
    "etcd_server_client_requests_total", "Client requests by client version.",
    labels: ["type", "client_api_version"])
  public let alarms = registry.gauges(
    "etcd_debugging_server_alarms", "1 for each active alarm.", labels: ["server_id", "alarm_type"])
  public let authRevision = registry.gauge(
    "etcd_debugging_auth_revision", "Revision of the auth store (users and roles).")
}

/// The member's ID and versions, as labels. Fed at assembly and when the cluster's version changes.
public struct InfoMetrics: MetricGroup {
  private let version = registry.gauges(
    "etcd_server_version", "etcd API version of this member, as a label.",
    labels: ["server_version"])
  private let clusterVersion = registry.gauges(
    "etcd_cluster_version", "1 for the current cluster version.", labels: ["cluster_version"])
  private let identity = registry.gauges(
    "etcd_server_id", "ID of this member, as a label.", labels: ["server_id"])
  private let features = registry.gauges(
    "etcd_server_feature_enabled", "1 if the feature gate is enabled, else 0.",
    labels: ["name", "stage"])
  private let toolchain = registry.gauges(
    "etcd_server_go_version", "Toolchain that built the program, as a label.",
    labels: ["server_go_version"])

  init() {
    toolchain.series(ProductVersion.toolchain).set(1)
    version.series(Release.own.description).set(1)
  }

  public func setFeature(_ name: String, stage: String, isEnabled: Bool) {
    features.series(name, stage).set(isEnabled)
  }

  /// - Parameter hexID: without padding.
  public func setMemberID(_ hexID: String) { identity.series(hexID).set(1) }

  /// - Parameter version: major and minor, such as `3.7`. The series of an earlier one falls to 0.
  public func setClusterVersion(_ version: String) {
    for (_, gauge) in clusterVersion.sorted() { gauge.set(0) }
    clusterVersion.series(version).set(1)
  }
}

/// Fed by the health endpoints.
public struct HealthMetrics: MetricGroup {
  public let success = registry.counter(
    "etcd_server_health_success", "Successful checks of /health.")
  public let failures = registry.counter("etcd_server_health_failures", "Failed checks of /health.")
  /// Labels: type (`livez`, `readyz`), name.
  public let lastResult = registry.gauges(
    "etcd_server_healthcheck", "The last result of each health check.", labels: ["type", "name"])
  /// Labels: type, name, status (`success`, `error`).
  public let results = registry.counters(
    "etcd_server_healthchecks_total", "Results of health checks.",
    labels: ["type", "name", "status"])

  /// Notes one result of a check of `/livez` or `/readyz`.
  public func record(type: String, name: String, success: Bool) {
    lastResult.series(type, name).set(success)
    results.series(type, name, success ? "success" : "error").increment()
  }
}

/// Fed by the log writer, the backend writer and the snapshot receiver.
public struct DiskMetrics: MetricGroup {
  public let walFsync = registry.histogram(
    "etcd_disk_wal_fsync_duration_seconds", "Latency of WAL fsync calls.", bounds: timeBounds)
  public let walWrite = registry.histogram(
    "etcd_disk_wal_write_duration_seconds", "Latency of WAL write calls.", bounds: timeBounds)
  public let walWriteBytes = registry.gauge(
    "etcd_disk_wal_write_bytes_total", "Bytes appended to the WAL.")
  public let backendCommit = registry.histogram(
    "etcd_disk_backend_commit_duration_seconds", "Latency of database commits.", bounds: timeBounds)
  public let backendDefrag = registry.histogram(
    "etcd_disk_backend_defrag_duration_seconds", "Duration of defragmentations.",
    bounds: Histogram.exponential(0.1, 2, 13))
  public let backendSnapshot = registry.histogram(
    "etcd_disk_backend_snapshot_duration_seconds", "Duration of snapshot downloads by clients.",
    bounds: Histogram.exponential(0.01, 2, 17))
  public let defragInflight = registry.gauge(
    "etcd_disk_defrag_inflight", "1 while a defragmentation runs.")
  public let snapDBFsync = registry.histogram(
    "etcd_snap_db_fsync_duration_seconds", "Latency of fsync of a received database snapshot.",
    bounds: timeBounds)
  public let snapDBSaveTotal = registry.histogram(
    "etcd_snap_db_save_total_duration_seconds", "Time to receive and save a database snapshot.",
    bounds: Histogram.exponential(0.1, 2, 10))
  public let snapFsync = registry.histogram(
    "etcd_snap_fsync_duration_seconds", "Latency of fsync of a snapshot record in the WAL.",
    bounds: timeBounds)
  public let snapMarshalling = registry.histogram(
    "etcd_debugging_snap_save_marshalling_duration_seconds", "Time to encode a snapshot record.",
    bounds: timeBounds)
  public let snapSaveTotal = registry.histogram(
    "etcd_debugging_snap_save_total_duration_seconds", "Time to encode and save a snapshot record.",
    bounds: timeBounds)
  public let commitWrite = registry.histogram(
    "etcd_debugging_disk_backend_commit_write_duration_seconds", "Time to write a database commit.",
    bounds: timeBounds)

  init() {
    // etcd's own storage engine has two phases that LMDB does not have.
    for phase in ["rebalance", "spill"] {
      _ = Self.registry.histogram(
        "etcd_debugging_disk_backend_commit_\(phase)_duration_seconds",
        "Always empty, because LMDB has no such commit phase.", bounds: Self.timeBounds)
    }
  }
}

/// Fed by the store: apply and range, compaction, hashing, the backend's sizes.
public struct MVCCMetrics: MetricGroup {
  public let dbTotalSize = registry.gauge(
    "etcd_mvcc_db_total_size_in_bytes", "Size of the database in bytes, including free pages.")
  public let dbTotalSizeInUse = registry.gauge(
    "etcd_mvcc_db_total_size_in_use_in_bytes", "Bytes of the database that are in use.")
  public let openReadTransactions = registry.gauge(
    "etcd_mvcc_db_open_read_transactions", "Open read transactions of the database.")
  public let putTotal = registry.counter("etcd_mvcc_put_total", "Puts applied by this member.")
  public let deleteTotal = registry.counter(
    "etcd_mvcc_delete_total", "Deletes applied by this member.")
  public let rangeTotal = registry.counter(
    "etcd_mvcc_range_total", "Range requests served by this member.")
  public let txnTotal = registry.counter(
    "etcd_mvcc_txn_total", "Transactions applied by this member.")
  public let hashDuration = registry.histogram(
    "etcd_mvcc_hash_duration_seconds", "Time to hash the store.",
    bounds: Histogram.exponential(0.01, 2, 15))
  public let hashRevDuration = registry.histogram(
    "etcd_mvcc_hash_rev_duration_seconds", "Time to hash the store at a revision.",
    bounds: Histogram.exponential(0.01, 2, 15))
  public let keysTotal = registry.gauge(
    "etcd_debugging_mvcc_keys_total", "Number of keys at the current revision.")
  public let currentRevision = registry.gauge(
    "etcd_debugging_mvcc_current_revision", "Current revision of the store.")
  public let compactRevision = registry.gauge(
    "etcd_debugging_mvcc_compact_revision", "The last compacted revision.")
  public let totalPutSize = registry.gauge(
    "etcd_debugging_mvcc_total_put_size_in_bytes", "Bytes of all puts applied.")
  public let compactionKeys = registry.counter(
    "etcd_debugging_mvcc_db_compaction_keys_total", "Revisions removed by compaction.")
  public let compactionLast = registry.gauge(
    "etcd_debugging_mvcc_db_compaction_last", "Unix time of the last compaction.")
  public let compactionPause = registry.histogram(
    "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
    "Duration of one compaction batch.", bounds: Histogram.exponential(1, 2, 13))
  public let compactionTotal = registry.histogram(
    "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
    "Total duration of a compaction.", bounds: Histogram.exponential(100, 2, 14))
  public let indexCompactionPause = registry.histogram(
    "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
    "Time to compact the key index.", bounds: Histogram.exponential(0.5, 2, 14))
}

/// Fed by the watch hub, and by the client server that sends its events.
public struct WatchMetrics: MetricGroup {
  public let sendStream = registry.histogram(
    "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
    "Time to send one watch response.", bounds: timeBounds)
  public let sendPerEvent = registry.histogram(
    "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
    "Time to send one event.", bounds: timeBounds)
  public let sendControl = registry.histogram(
    "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
    "Time to send the response to a watch request.", bounds: timeBounds)
  public let sendProgress = registry.histogram(
    "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
    "Time to send a progress notification.", bounds: timeBounds)
  public let events = registry.counter(
    "etcd_debugging_mvcc_events_total", "Events sent to watchers.")
  public let pendingEvents = registry.gauge(
    "etcd_debugging_mvcc_pending_events_total", "Events queued for watchers.")
  public let streams = registry.gauge(
    "etcd_debugging_mvcc_watch_stream_total", "Open watch streams.")
  public let watchers = registry.gauge("etcd_debugging_mvcc_watcher_total", "Open watchers.")
  public let slowWatchers = registry.gauge(
    "etcd_debugging_mvcc_slow_watcher_total", "Watchers behind the current revision.")
}

/// Fed by the lessor.
public struct LeaseMetrics: MetricGroup {
  public let granted = registry.counter("etcd_debugging_lease_granted_total", "Leases granted.")
  public let renewed = registry.counter(
    "etcd_debugging_lease_renewed_total", "Leases renewed by this member as leader.")
  public let revoked = registry.counter("etcd_debugging_lease_revoked_total", "Leases revoked.")
  public let expired = registry.counter(
    "etcd_debugging_server_lease_expired_total", "Leases that expired.")
  public let ttl = registry.histogram(
    "etcd_debugging_lease_ttl_total", "TTLs of granted leases in seconds.",
    bounds: Histogram.exponential(1, 2, 24))
}

/// Fed by the peer transport, the snapshot streams and the client server. Label values are
/// member IDs in hex without padding.
public struct NetworkMetrics: MetricGroup {
  public let clientReceivedBytes = registry.counter(
    "etcd_network_client_grpc_received_bytes_total", "Protobuf bytes of requests from clients.")
  public let clientSentBytes = registry.counter(
    "etcd_network_client_grpc_sent_bytes_total", "Protobuf bytes of responses to clients.")
  /// Labels: Type (`receive`, `send`), API (`watch`, `lease-keepalive`).
  public let serverStreamFailures = registry.counters(
    "etcd_network_server_stream_failures_total", "Client streams that failed.",
    labels: ["Type", "API"])
  public let activePeers = registry.gauges(
    "etcd_network_active_peers", "1 while the peer is connected.", labels: ["Local", "Remote"])
  public let disconnectedPeers = registry.counters(
    "etcd_network_disconnected_peers_total", "Disconnections from peers.",
    labels: ["Local", "Remote"])
  public let knownPeers = registry.gauges(
    "etcd_network_known_peers", "1 for each peer that is a member of the cluster.",
    labels: ["Local", "Remote"])
  public let peerReceivedBytes = registry.counters(
    "etcd_network_peer_received_bytes_total", "Bytes received from peers.", labels: ["From"])
  public let peerReceivedFailures = registry.counters(
    "etcd_network_peer_received_failures_total", "Messages from peers that were dropped.",
    labels: ["From"])
  public let snapshotReceiveSuccess = registry.counters(
    "etcd_network_snapshot_receive_success", "Snapshots received.", labels: ["From"])
  public let snapshotReceiveFailures = registry.counters(
    "etcd_network_snapshot_receive_failures", "Failures to receive a snapshot.", labels: ["From"])
  public let snapshotReceiveInflights = registry.gauges(
    "etcd_network_snapshot_receive_inflights_total", "Snapshots being received.", labels: ["From"])
  public let snapshotReceiveDuration = registry.histograms(
    "etcd_network_snapshot_receive_total_duration_seconds", "Time to receive a snapshot.",
    labels: ["From"], bounds: Histogram.exponential(0.1, 2, 10))
  public let peerSentBytes = registry.counters(
    "etcd_network_peer_sent_bytes_total", "Bytes sent to peers.", labels: ["To"])
  public let peerSentFailures = registry.counters(
    "etcd_network_peer_sent_failures_total", "Messages to peers that were dropped.", labels: ["To"])
  public let peerRoundTripTime = registry.histograms(
    "etcd_network_peer_round_trip_time_seconds", "Round trip time between peers.", labels: ["To"],
    bounds: Histogram.exponential(0.0001, 2, 16))
  public let snapshotSendSuccess = registry.counters(
    "etcd_network_snapshot_send_success", "Snapshots sent.", labels: ["To"])
  public let snapshotSendFailures = registry.counters(
    "etcd_network_snapshot_send_failures", "Failures to send a snapshot.", labels: ["To"])
  public let snapshotSendInflights = registry.gauges(
    "etcd_network_snapshot_send_inflights_total", "Snapshots being sent.", labels: ["To"])
  public let snapshotSendDuration = registry.histograms(
    "etcd_network_snapshot_send_total_duration_seconds", "Time to send a snapshot.", labels: ["To"],
    bounds: Histogram.exponential(0.1, 2, 10))

  /// Creates a peer's series, so that rates start from 0. Existing values are kept, because a
  /// connection may be active before the membership change is reported here.
  public func addPeer(local: String, remote: String) {
    _ = activePeers.series(local, remote)
    disconnectedPeers.series(local, remote).increment(by: 0)
    knownPeers.series(local, remote).set(1)
    for counters in [peerReceivedBytes, peerReceivedFailures, peerSentBytes, peerSentFailures] {
      counters.series(remote).increment(by: 0)
    }
    _ = peerRoundTripTime.series(remote)
  }

  public func removePeer(local: String, remote: String) {
    knownPeers.series(local, remote).set(0)
    activePeers.series(local, remote).set(0)
  }

  /// Removes all series of a former member.
  public func forgetPeer(local: String, remote: String) {
    for gauges in [activePeers, knownPeers] { gauges.remove([local, remote]) }
    disconnectedPeers.remove([local, remote])
    for counters in [
      peerReceivedBytes, peerReceivedFailures, peerSentBytes, peerSentFailures,
      snapshotReceiveSuccess, snapshotReceiveFailures, snapshotSendSuccess, snapshotSendFailures,
    ] {
      counters.remove([remote])
    }
    for gauges in [snapshotReceiveInflights, snapshotSendInflights] { gauges.remove([remote]) }
    for times in [peerRoundTripTime, snapshotReceiveDuration, snapshotSendDuration] {
      times.remove([remote])
    }
  }
}

/// Fed by the handler of `GET /metrics`.
public struct HTTPMetrics: MetricGroup {
  public let metricsRequestsInFlight = registry.gauge(
    "promhttp_metric_handler_requests_in_flight", "Scrapes being served.")
  public let metricsRequests = registry.counters(
    "promhttp_metric_handler_requests_total", "Scrapes by HTTP status.", labels: ["code"])

  init() {
    for code in ["200", "500", "503"] { metricsRequests.series(code).increment(by: 0) }
  }
}
