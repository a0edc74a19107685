import ApusBase

/// Decides which files of an archive are too old, and deletes them.
///
/// The newest snapshot that is older than the window stays, with everything after it. So the whole
/// window can be restored, and an idle cluster keeps its last state for ever.
public struct Retention: Sendable {
  /// Bounds one pass, so that a snapshot that becomes due does not wait for long.
  private static let deletionsMax = 1000

  let window: Duration
  let snapshotInterval: Duration

  public init(window: Duration, snapshotInterval: Duration) {
    self.window = window
    self.snapshotInterval = snapshotInterval
  }

  /// Deletes expired files of `history` and of the cluster's older histories. It never touches
  /// foreign files, other clusters or newer histories.
  ///
  /// - Returns: false if expired files are left for another pass.
  public func prune(
    _ target: any BackupTarget, upTo history: HistoryID, now: ArchiveTime
  ) throws(TargetError) -> Bool {
    let histories = try target.survey(cluster: history.cluster).filter { $0.id <= history }
    guard let base = oldestNeeded(of: histories.flatMap(\.snapshots), now: now) else { return true }
    var budget = Self.deletionsMax
    for history in histories {
      guard let kept = firstKept(in: history, base: base) else { continue }
      // Snapshots go first, so that an interrupted pass leaves no gap in the catalog.
      let snapshots = history.snapshots.filter { $0.position.index < kept }
      guard try delete(snapshots.map(\.path), from: target, &budget) else { return false }
      for folder in history.folders where folder.first < kept {
        let segments = try target.segments(in: folder).filter { $0.last.index < kept }
        guard try delete(segments.map(\.path), from: target, &budget) else { return false }
      }
    }
    return true
  }

  /// The newest snapshot that is older than the window.
  ///
  /// The time between two snapshots counts for at most two intervals. A clock that jumps ahead by
  /// years therefore shortens the window by no more than that.
  ///
  /// - Parameter snapshots: in the order in which the cluster passed their states.
  func oldestNeeded(of snapshots: [SnapshotName], now: ArchiveTime) -> SnapshotName? {
    var (age, later) = (Duration.zero, Duration.milliseconds(now))
    for snapshot in snapshots.reversed() {
      let time = Duration.milliseconds(snapshot.position.time)
      age += min(max(later - time, .zero), snapshotInterval * 2)
      later = time
      if age >= window, .milliseconds(now) - time >= window { return snapshot }
    }
    return nil
  }

  /// The index below which a history's files have expired; nil if none has.
  private func firstKept(in history: HistorySurvey, base: SnapshotName) -> LogIndex? {
    if history.id == base.history { return base.position.index }
    // An older history with newer entries belongs to a copy of the cluster that is still running.
    return history.id < base.history && history.end.time <= base.position.time ? .max : nil
  }

  /// Returns false if the budget did not suffice.
  private func delete(
    _ paths: [String], from target: any BackupTarget, _ budget: inout Int
  ) throws(TargetError) -> Bool {
    for path in paths.prefix(budget) { try target.delete(path) }
    budget -= paths.count
    return budget >= 0
  }
}
