import ApusBase

/// Checks that the target still holds what a member has seen there, and keeps the ``LossRecord``s.
///
/// An emptied target looks like a new one, and the next snapshot makes it look healthy. So each
/// member remembers the oldest and the newest snapshot in its data directory.
/// A loss is recorded in the target, where later members and the tools find it without a Raft entry.
public struct LossAudit: Sendable {
  public struct Result: Sendable {
    /// What the member must remember from now on.
    let expected: [ArchivedPoint]
    let losses: [ArchivedPoint]
  }

  /// The member that applied the retention may have had a slightly different time.
  private static let clockSlackMax = Duration.seconds(3600)

  let cluster: ClusterID
  /// Points of one history, oldest first.
  let expected: [ArchivedPoint]
  /// The history that is proved to be this cluster's.
  let own: HistoryID?
  /// The member's, for a history that records none.
  let retention: Duration
  let accepted: [ArchivedPoint]
  let mayWrite: Bool

  public func run(on target: any BackupTarget, now: () -> ArchiveTime) throws -> Result {
    let records = try target.lossRecords(of: cluster)
    var open = records.open
    var histories: [HistoryID: HistorySurvey] = [:]
    let points = expected + open.map(\.point)
    for id in Set(points.map(\.history) + [own].compactMap(\.self)).sorted() {
      histories[id] = try HistorySurvey(id, in: target)
    }
    let current = own.flatMap { histories[$0] }
    let held = try points.filter {
      try current?.replaces($0) == true || histories[$0.history]?.holds($0, in: target) == true
    }
    var remembered = current?.points ?? expected
    let known = (open + records.filter { $0.state == .accepted }).map(\.point)
    for point in expected
    where !held.contains(point) && !hasExpired(point, in: histories[point.history], now())
      && !isRecorded(point, among: known) && open.last?.point != point
    {
      let round = records.filter { $0.point == point }.map(\.round).max() ?? 0
      let record = LossRecord(state: .lost, round: round + 1, point: point)
      open.append(record)
      // Until the target has the record, the member's memory is the only evidence.
      if !mayWrite || (try? record.write(to: target)) == nil { remembered = expected }
    }
    var losses: [ArchivedPoint] = []
    for record in open {
      if held.contains(record.point) {
        if mayWrite { try record.with(.returned).write(to: target) }
      } else if accepted.contains(record.point) {
        try record.with(.accepted).write(to: target)
      } else {
        losses.append(record.point)
      }
    }
    return Result(expected: remembered, losses: losses)
  }

  /// A member that was away remembers only earlier points than the one that recorded the same loss.
  private func isRecorded(_ point: ArchivedPoint, among known: [ArchivedPoint]) -> Bool {
    let newest = (expected.last ?? point).position.index
    return known.contains {
      $0 == point || ($0.history == point.history && $0.position.index > newest)
    }
  }

  /// Retention deletes a snapshot only if a later one is older than the window.
  private func hasExpired(_ point: ArchivedPoint, in history: HistorySurvey?, _ now: ArchiveTime)
    -> Bool
  {
    guard let history, let oldest = history.oldestSnapshot?.position,
      oldest.index > point.position.index
    else { return false }
    let recorded = history.settingsFiles.map(\.settings.retention)
    let age = Duration.milliseconds(max(now, history.end.time) - oldest.time)
    return (recorded.isEmpty ? [retention] : recorded).contains { window in
      window > .zero && age >= window - min(window / 4, Self.clockSlackMax)
    }
  }
}

extension HistorySurvey {
  fileprivate var points: [ArchivedPoint]? {
    guard let oldestSnapshot, let snapshot else { return nil }
    return [oldestSnapshot, snapshot].map { ArchivedPoint(id, $0.position) }
  }

  /// A snapshot that is gone is no loss if the log leads there from an earlier one.
  fileprivate func holds(_ point: ArchivedPoint, in target: any BackupTarget) throws -> Bool {
    let index = point.position.index
    guard let base = snapshots.last(where: { $0.position.index <= index }) else { return false }
    return try base.position.index == index
      || HistoryFiles(id, in: target, for: .index(index))?.range(containing: index) != nil
  }

  /// When a volume is mounted late, the cluster returns to its earlier history. If it can do so
  /// without a gap, the history that it wrote in the meantime is redundant.
  fileprivate func replaces(_ point: ArchivedPoint) -> Bool {
    guard id != point.history, let oldest = oldestSnapshot?.position else { return false }
    return oldest.index <= point.position.index && oldest.time < point.position.time
      && tail.last?.folder.since ?? 0 <= point.position.index + 1
  }
}
