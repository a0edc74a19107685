/// A stretch of one history in which the state after every entry can be restored.
public struct RestorableRange: Sendable {
  /// Oldest first, and never empty.
  public let snapshots: [SnapshotName]
  /// Each segment continues the one before it, and the first continues the first snapshot. They may
  /// overlap: read them with ``Segment/batches(after:)``.
  public let segments: [SegmentName]

  public var history: HistoryID { snapshots[0].history }
  public var first: LogPosition { snapshots[0].position }
  public var last: LogPosition { segments.last?.last ?? first }

  /// The files that lead to the end of the range.
  public var planToEnd: RestorePlan { plan(from: snapshots[snapshots.count - 1]) { _ in false } }

  /// The files that lead to a revision; nil if the range does not contain it.
  public func plan(toRevision revision: Int64) -> RestorePlan? {
    guard revision <= last.revision,
      let snapshot = snapshots.last(where: { $0.position.revision <= revision })
    else { return nil }
    return plan(from: snapshot) { $0.revision >= revision }
  }

  /// The files that lead to a time; nil if the range begins later. The replay is to stop before the
  /// first batch with a later time.
  ///
  /// A time after ``last`` leads to the end of the range. If a gap follows, that is an older state
  /// than the cluster had at that time.
  public func plan(toTime time: ArchiveTime) -> RestorePlan? {
    guard let snapshot = snapshots.last(where: { $0.position.time <= time }) else { return nil }
    return plan(from: snapshot) { $0.time > time }
  }

  private func plan(from snapshot: SnapshotName, until isEnough: (LogPosition) -> Bool)
    -> RestorePlan
  {
    var (needed, reached) = ([SegmentName](), snapshot.position)
    for segment in segments where segment.last.index > reached.index {
      if isEnough(reached) { break }
      needed.append(segment)
      reached = segment.last
    }
    return RestorePlan(snapshot: snapshot, segments: needed)
  }
}

/// A snapshot, and the segments to replay on it in order.
public struct RestorePlan: Equatable, Sendable {
  public let snapshot: SnapshotName
  public let segments: [SegmentName]
}
