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
}
