// Whether the data is intact, and whether it could be restored.

import ApusBase

extension Checkup {
  /// For so long after its last repair, a member that has needed several is reported.
  private static let repeatedRepairSeconds = 7 * 86_400.0
  /// Members that do not write the backup learn of its progress only every few seconds.
  private static let backupLagSecondsMax = 60.0
  /// The upload of a large snapshot delays the next read-back.
  private static let readBackSecondsMax = 7200.0

  static func integrity(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("integrity")
    checkDamage(figures, &outcome)
    compareMembers(figures, &outcome)
    return outcome
  }

  private static func checkDamage(_ figures: ClusterFigures, _ outcome: inout Outcome) {
    let reports = figures.reports.filter { $0.metrics["apus_store_damaged"] != nil }
    guard !reports.isEmpty else { return outcome.unseen = ["no member reports on its data"] }
    var seen = ["no damage is known"]
    // A member that has never finished a scrub reports 0.
    let scrubs = reports.map { $0.metrics["apus_scrub_last_completed_timestamp_seconds"] ?? 0 }
    if let oldest = scrubs.min(), oldest > 0 {
      seen.append("the oldest scrub finished \(figures.age(of: oldest)) ago")
    } else {
      seen.append("not all data has been scrubbed yet")
    }
    for (name, metrics) in reports {
      checkDamage(of: name, metrics, &outcome)
      guard let last = metrics["apus_repair_last_timestamp_seconds"], last > 0 else { continue }
      let count = metrics["apus_repairs_total"] ?? 1
      let text =
        "\(name) has repaired its data \(counted(count, "time")), most recently "
        + "\(figures.age(of: last)) ago"
      seen.append(text)
      if count > 1, figures.time - last < repeatedRepairSeconds {
        outcome.warn(text, "repeated damage points to failing hardware; check its disk and memory")
      }
    }
    outcome.seen = seen.joined(separator: "; ")
  }

  private static func checkDamage(of name: String, _ metrics: Metrics, _ outcome: inout Outcome) {
    let isRepairing = metrics.isSet("apus_repair_in_progress")
    let isWALDamaged = metrics.isSet("apus_wal_damaged")
    guard isRepairing || isWALDamaged || metrics.isSet("apus_store_damaged") else { return }
    let values = metrics["apus_store_damaged_values"] ?? 0
    let text =
      "the \(isWALDamaged ? "WAL" : "store") of \(name) is damaged"
      + (values > 0 ? " (\(counted(values, "value")))" : "")
    if isRepairing {
      outcome.warn(
        "\(text), and a repair is in progress",
        "leave the other members running until it has fetched a snapshot from one of them")
    } else if metrics.isSet("apus_repair_blocked") {
      outcome.warn(
        "\(text), and it cannot repair itself now",
        "its server log gives the reason; keep its files, and replace the member or restore a "
          + "backup if the reason does not go away", isCritical: true)
    } else {
      outcome.warn(text, "its server log names the file and says whether a repair will follow")
    }
  }

  static func backup(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("backup")
    let reporting = figures.members.filter { $0.metrics != nil }
    let enabled = reporting.filter { $0.metrics?.isSet("apus_backup_enabled") == true }
    guard !enabled.isEmpty else {
      if reporting.contains(where: { $0.apusVersion != nil }) {
        outcome.unseen = [
          "continuous backup is off (--backup-to), so there may be no backup at all"
        ]
      } else {
        outcome.unseen = ["no member reports on backups"]
      }
      return outcome
    }
    func highest(_ name: String) -> Double {
      enabled.compactMap { $0.metrics?["apus_backup_\(name)"] }.max() ?? 0
    }
    let advice =
      "check that the target of --backup-to is reachable, writable and not full; the server log "
      + "has the errors"
    if highest("lag_seconds") > backupLagSecondsMax + highest("interval_seconds") {
      outcome.warn(
        "the writes of the last \(NumberText.time(seconds: highest("lag_seconds"))) are not in the "
          + "backup", advice)
    }
    if highest("lost") > 0 {
      outcome.warn(
        "the target has lost files, so earlier points cannot be restored",
        "mount its volume or put the files back, and run apusctl backup check; if they are gone for "
          + "good, run apusctl backup accept-loss")
    }
    let local = enabled.filter { $0.metrics?.isSet("apus_backup_on_data_disk") == true }
    if !local.isEmpty {
      outcome.warn(
        "the backup is on the same disk as the data of \(local.labels), and would be lost with it",
        "copy the files in the folder of --backup-to to a volume on another disk, and mount that "
          + "volume there")
    }
    if highest("upkeep_failed") > 0 {
      outcome.warn(
        "the last attempt to take a snapshot, delete old files or merge small files failed",
        "the server log has the error; check the target's space and the permission to delete")
    }
    let differing = enabled.filter { $0.metrics?.isSet("apus_backup_settings_differ") == true }
    if !differing.isEmpty {
      outcome.warn(
        "the backup is not written by \(differing.labels), whose key or retention differs from the target's",
        "the server log names the setting; correct it, or give all members the new one and run "
          + "apusctl backup reconfigure")
    }
    if highest("read_back_failed") > 0 {
      outcome.warn(
        "a file that a restore of the newest writes needs cannot be read back",
        "apusctl backup check gives the reason; after a lost or damaged file, a new snapshot follows"
      )
    } else if highest("restorable") == 0, differing.count < enabled.count {
      outcome.warn(
        "the newest writes cannot be restored, because the backup has no full snapshot for them",
        "wait for the snapshot if the backup has just started; otherwise \(advice)")
    }
    for member in enabled {
      guard let failures = member.growth("apus_backup_failures_total"), failures > 0 else {
        continue
      }
      outcome.warn(
        "\(counted(failures, "backup request")) of \(member.label) failed in the last "
          + NumberText.time(seconds: figures.window), advice)
    }
    let others = reporting.filter { member in !enabled.contains { $0.id == member.id } }
    if !others.isEmpty {
      outcome.warn(
        "continuous backup is off on \(others.labels)",
        "set the same --backup-to on all members, so that any of them can write the backup")
    }
    let (entry, snapshot) = (
      highest("last_entry_timestamp_seconds"), highest("last_snapshot_timestamp_seconds")
    )
    outcome.seen =
      entry > 0
      ? "the newest archived entry is \(figures.age(of: entry)) old (revision \(whole(highest("last_revision"))))"
      : "nothing has been archived yet"
    if snapshot > 0 {
      outcome.seen += "; the newest full snapshot is \(figures.age(of: snapshot)) old"
    }
    if case let time = highest("last_read_back_timestamp_seconds"), time > 0 {
      if figures.time - time > readBackSecondsMax {
        outcome.warn(
          "the backup was last read back \(figures.age(of: time)) ago",
          "a request to the target may hang; run apusctl backup check")
      }
      outcome.seen += "; the files were read back \(figures.age(of: time)) ago"
    } else {
      outcome.unseen = ["no member has read the backup's files back yet"]
    }
    if highest("gaps_total") > 0 { outcome.seen += "; apusutl backup list shows the backup's gaps" }
    return outcome
  }
}
