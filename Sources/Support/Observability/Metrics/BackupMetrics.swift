/// Continuous backup, as this member knows it. etcd has no such series.
public struct BackupMetrics: Sendable {
  public let isEnabled: Gauge
  public let isWriter: Gauge
  public let isRestorable: Gauge
  public let settingsDiffer: Gauge
  public let hasReadBackFailed: Gauge
  public let lastReadBackTime: Gauge
  public let hasLostFiles: Gauge
  public let hasUpkeepFailed: Gauge
  public let isOnDataDisk: Gauge
  public let interval: Gauge
  public let lag: Gauge
  public let lastEntryTime: Gauge
  public let lastRevision: Gauge
  public let lastSnapshotTime: Gauge
  public let bufferedBytes: Gauge
  public let gaps: Counter
  public let failures: Counter
  public let writtenBytes: Counter

  init(_ registry: MetricsRegistry) {
    isEnabled = registry.gauge(
      "apus_backup_enabled", "1 if this member runs with --backup-to, otherwise 0.")
    isWriter = registry.gauge(
      "apus_backup_writer", "1 while this member is the one that writes the backup, otherwise 0.")
    isRestorable = registry.gauge(
      "apus_backup_restorable",
      "1 if the newest archived entry can be restored, as far as this member knows, otherwise 0.")
    settingsDiffer = registry.gauge(
      "apus_backup_settings_differ",
      "1 while this member writes nothing, because its key or retention is not the target's.")
    hasReadBackFailed = registry.gauge(
      "apus_backup_read_back_failed",
      "1 while the writer cannot read back a file that a restore of the newest state needs.")
    lastReadBackTime = registry.gauge(
      "apus_backup_last_read_back_timestamp_seconds",
      "Unix time at which this member last read the backup back and found it intact, or 0.")
    hasLostFiles = registry.gauge(
      "apus_backup_lost",
      "1 if the target has lost earlier points, until they are back or the loss is accepted.")
    hasUpkeepFailed = registry.gauge(
      "apus_backup_upkeep_failed",
      "1 if the writer's last attempt to take a snapshot, delete old files or merge files failed.")
    isOnDataDisk = registry.gauge(
      "apus_backup_on_data_disk",
      "1 if the target is a folder on the file system of this member's data, otherwise 0.")
    interval = registry.gauge("apus_backup_interval_seconds", "The value of --backup-interval.")
    lag = registry.gauge(
      "apus_backup_lag_seconds",
      "Age of the oldest applied entry that this member does not know to be archived, or 0.")
    lastEntryTime = registry.gauge(
      "apus_backup_last_entry_timestamp_seconds",
      "Unix time of the newest archived entry, or 0. It stands still while the cluster is idle.")
    lastRevision = registry.gauge(
      "apus_backup_last_revision", "Revision after the newest archived entry, or 0.")
    lastSnapshotTime = registry.gauge(
      "apus_backup_last_snapshot_timestamp_seconds",
      "Unix time of the last entry in the backup's newest full snapshot, or 0.")
    bufferedBytes = registry.gauge(
      "apus_backup_buffered_bytes", "Memory of the entries that wait to be archived.")
    gaps = registry.counter(
      "apus_backup_gaps_total",
      "Times that this member continued the backup after a gap or a lost file.")
    failures = registry.counter(
      "apus_backup_failures_total", "Listings, uploads, downloads and deletions that failed.")
    writtenBytes = registry.counter(
      "apus_backup_written_bytes_total", "Compressed bytes that this member has archived.")
  }
}
