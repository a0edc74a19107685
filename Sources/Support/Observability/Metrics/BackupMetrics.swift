/// Continuous backup, as this member knows it. etcd has no such series.
public struct BackupMetrics: MetricGroup {
  public let isEnabled = registry.gauge(
    "apus_backup_enabled", "1 if this member runs with --backup-to, otherwise 0.")
  public let isWriter = registry.gauge(
    "apus_backup_writer", "1 while this member is the one that writes the backup, otherwise 0.")
  public let isRestorable = registry.gauge(
    "apus_backup_restorable",
    "1 if the newest archived entry can be restored, as far as this member knows, otherwise 0.")
  public let settingsDiffer = registry.gauge(
    "apus_backup_settings_differ",
    "1 while this member writes nothing, because its key or retention is not the target's.")
  public let hasReadBackFailed = registry.gauge(
    "apus_backup_read_back_failed",
    "1 while the writer cannot read back a file that a restore of the newest state needs.")
  public let lastReadBackTime = registry.gauge(
    "apus_backup_last_read_back_timestamp_seconds",
    "Unix time at which this member last read the backup back and found it intact, or 0.")
  public let hasLostFiles = registry.gauge(
    "apus_backup_lost",
    "1 if the target has lost earlier points, until they are back or the loss is accepted.")
  public let hasUpkeepFailed = registry.gauge(
    "apus_backup_upkeep_failed",
    "1 if the writer's last attempt to take a snapshot, delete old files or merge files failed.")
  public let isOnDataDisk = registry.gauge(
    "apus_backup_on_data_disk",
    "1 if the target is a folder on the file system of this member's data, otherwise 0.")
  public let interval = registry.gauge(
    "apus_backup_interval_seconds", "The value of --backup-interval.")
  public let lag = registry.gauge(
    "apus_backup_lag_seconds",
    "Age of the oldest applied entry that this member does not know to be archived, or 0.")
  public let lastEntryTime = registry.gauge(
    "apus_backup_last_entry_timestamp_seconds",
    "Unix time of the newest archived entry, or 0. It stands still while the cluster is idle.")
  public let lastRevision = registry.gauge(
    "apus_backup_last_revision", "Revision after the newest archived entry, or 0.")
  public let lastSnapshotTime = registry.gauge(
    "apus_backup_last_snapshot_timestamp_seconds",
    "Unix time of the last entry in the backup's newest full snapshot, or 0.")
  public let bufferedBytes = registry.gauge(
    "apus_backup_buffered_bytes", "Memory of the entries that wait to be archived.")
  public let gaps = registry.counter(
    "apus_backup_gaps_total",
    "Times that this member continued the backup after a gap or a lost file.")
  public let failures = registry.counter(
    "apus_backup_failures_total", "Listings, uploads, downloads and deletions that failed.")
  public let writtenBytes = registry.counter(
    "apus_backup_written_bytes_total", "Compressed bytes that this member has archived.")
}
