/// Damage that the member has found in its own data, and its repair. etcd has no such series.
public struct DamageMetrics: MetricGroup {
  public let isDamaged = registry.gauge(
    "apus_store_damaged", "1 if this member has found damage in its store, otherwise 0.")
  public let values = registry.gauge(
    "apus_store_damaged_values",
    "Values in this member's store that have failed their checksum or cannot be read.")
  public let isWALDamaged = registry.gauge(
    "apus_wal_damaged",
    "1 if a part of the WAL that this member needs for a start is damaged, otherwise 0.")
  public let isRepairing = registry.gauge(
    "apus_repair_in_progress", "1 while this member fetches a snapshot to repair its store.")
  public let isRepairBlocked = registry.gauge(
    "apus_repair_blocked",
    "1 if this member has damage that it cannot repair now. The server log gives the reason.")
  public let repairs = registry.counter(
    "apus_repairs_total", "Repairs of this data directory. The count survives restarts.")
  public let lastRepair = registry.gauge(
    "apus_repair_last_timestamp_seconds",
    "Unix time of the last repair of this data directory, or 0.")
  public let lastScrub = registry.gauge(
    "apus_scrub_last_completed_timestamp_seconds",
    "Unix time at which the scrubber last finished reading all data, or 0.")
  public let scrubbedBytes = registry.counter(
    "apus_scrub_bytes_total", "Bytes that the scrubber has read and verified.")
  public let lastHashCheck = registry.gauge(
    "apus_hash_check_last_success_timestamp_seconds",
    "Unix time at which this member's hash last equalled that of a majority, or 0.")
  public let hashesDiffer = registry.gauge(
    "apus_hash_mismatch",
    "1 if this member's last comparison found members with different hashes, otherwise 0.")
  public let historiesDiffer = registry.gauge(
    "apus_history_conflict",
    "1 if this member and another have committed different entries, otherwise 0.")
  public let disputedIndex = registry.gauge(
    "apus_disputed_entry_index",
    "Index of an entry that releases of etcd apply differently, until the voters' keys are found equal; otherwise 0."
  )
}
