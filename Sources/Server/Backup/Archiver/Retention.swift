import ApusBase

/// Decides which files of an archive are too old, and deletes them.
///
/// The newest snapshot that is older than the window stays, with everything after it. So the whole
/// window can be restored, and an idle cluster keeps its last state for ever.
public struct Retention: Sendable {
  /// Bounds one pass, so that a snapshot that becomes due does not wait for long.
  private static let deletionsMax = 1000
  private static let upgradeGrace: ArchiveTime = 86_400_000

  let window: Duration
  let snapshotInterval: Duration

  public init(window: Duration, snapshotInterval: Duration) {
    self.window = window
    self.snapshotInterval = snapshotInterval
  }

  /// Deletes the expired files of one history, if `settings` are still in force there.
  ///
  /// It never touches another history. One that has stopped growing may belong to an idle cluster
  /// with the same ID, or be the only copy of the data that this cluster has lost.
  ///
  /// - Returns: false if expired files are left for another pass.
  public func prune(_ target: any BackupTarget, under settings: SettingsFile, now: ArchiveTime)
    throws -> Bool
  {
    let snapshots = try target.snapshots(of: settings.history)
    guard let kept = try firstKept(of: snapshots, in: target, under: settings, now: now) else {
      return true
    }
    let expired = snapshots.filter { $0.position.index < kept }
    var budget = Self.deletionsMax
    // Snapshots go first, so that an interrupted pass leaves no gap in the catalog.
    guard try delete(expired.map(\.path), from: target, &budget) else { return false }
    let folders = try target.logFolders(of: settings.history)
    for folder in folders where folder.first < kept {
      let paths = try target.list(prefix: folder.path + "/").map(\.name)
      let segments = paths.compactMap { path -> SegmentName? in
        if case .segment(let name)? = ArchiveName(path: path) { name } else { nil }
      }
      let old = segments.filter { $0.last.index < kept }
      guard try delete(old.map(\.path), from: target, &budget) else { return false }
      guard old.count == segments.count, folder != folders.last else { continue }
      try target.delete(all: paths.filter { ClockSample(path: $0) != nil })
    }
    return true
  }

  /// Whether ``prune(_:under:now:)`` would delete this snapshot if the target had it.
  func wouldDelete(
    _ name: SnapshotName, from target: any BackupTarget, under settings: SettingsFile,
    now: ArchiveTime
  ) throws -> Bool {
    let index = name.position.index
    let later = try target.snapshots(of: name.history).filter { $0.position.index > index }
    return try firstKept(of: [name] + later, in: target, under: settings, now: now) ?? 0 > index
  }

  /// The entry before which files may be deleted, or nil if none may be.
  private func firstKept(
    of snapshots: [SnapshotName], in target: any BackupTarget, under settings: SettingsFile,
    now: ArchiveTime
  ) throws -> LogIndex? {
    guard let base = oldestNeeded(of: snapshots, now: now),
      try !isJustUpgraded(settings, in: target, now: now)
    else { return nil }
    let kept = base.position.index
    // The older files are redundant only if the snapshot that replaces them can be read.
    if snapshots.contains(where: { $0.position.index < kept }) { try target.check(base.path) }
    return try target.settingsFiles(of: settings.history).last == settings ? kept : nil
  }

  /// The newest snapshot that is older than the window.
  ///
  /// The time between two snapshots counts for at most two intervals. A clock that jumps ahead by
  /// years therefore shortens the window by no more than that.
  ///
  /// - Parameter snapshots: in the order in which the cluster passed their states.
  private func oldestNeeded(of snapshots: [SnapshotName], now: ArchiveTime) -> SnapshotName? {
    var (age, later) = (Duration.zero, Duration.milliseconds(now))
    for snapshot in snapshots.reversed() {
      let time = Duration.milliseconds(snapshot.position.time)
      age += min(max(later - time, .zero), snapshotInterval * 2)
      later = time
      if age >= window, .milliseconds(now) - time >= window { return snapshot }
    }
    return nil
  }

  /// Format 1 records no retention, so the first writer after an upgrade sets it. If that member's
  /// is wrong, the others report the difference, and the operator gets a day to react.
  private func isJustUpgraded(
    _ settings: SettingsFile, in target: any BackupTarget, now: ArchiveTime
  ) throws -> Bool {
    guard settings.number == 1, let time = try target.list(prefix: settings.path).first?.time,
      now - time < Self.upgradeGrace, let oldest = try target.logFolders(of: settings.history).first
    else { return false }
    return try target.segments(in: oldest).contains { $0.timing == nil }
  }

  /// Returns false if the budget did not suffice.
  private func delete(
    _ paths: [String], from target: any BackupTarget, _ budget: inout Int
  ) throws -> Bool {
    try target.delete(all: paths.prefix(budget))
    budget -= paths.count
    return budget >= 0
  }
}
