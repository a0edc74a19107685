import ApusBase

/// What can be restored from an archive, as the names of its files show.
public struct Catalog: Sendable {
  /// Ordered by cluster ID, and the histories of one cluster from the oldest to the newest.
  public let histories: [History]

  /// To find a way around a damaged file, make another catalog without its name.
  public init(_ names: some Sequence<ArchiveName>) {
    var files: [HistoryID: (snapshots: [SnapshotName], segments: [SegmentName])] = [:]
    for name in names {
      switch name {
      case .snapshot(let name): files[name.history, default: ([], [])].snapshots.append(name)
      case .segment(let name): files[name.history, default: ([], [])].segments.append(name)
      }
    }
    histories = files.sorted { $0.key < $1.key }.map {
      History(id: $0.key, snapshots: $0.value.snapshots, segments: $0.value.segments)
    }
  }

  /// Ignores foreign files.
  public init(paths: some Sequence<String>) { self.init(paths.lazy.compactMap(ArchiveName.init)) }
}

extension Catalog {
  public struct History: Sendable {
    public let id: HistoryID
    /// Oldest first, with a gap between any two. Empty until the first snapshot is complete.
    public let ranges: [RestorableRange]
    /// The newest archived entry, whether it can be restored or not.
    public let end: LogPosition

    /// - Precondition: there is at least one file.
    fileprivate init(id: HistoryID, snapshots: [SnapshotName], segments: [SegmentName]) {
      self.id = id
      var snapshots = snapshots.sorted(by: SnapshotName.precedes)[...]
      var segments = segments.sorted(by: SegmentName.beginsBefore)[...]
      let positions = [snapshots.last?.position, segments.max(by: SegmentName.endsBefore)?.last]
      end = positions.compactMap(\.self).sorted { $0.index > $1.index }[0]
      var ranges: [RestorableRange] = []
      while let base = snapshots.first {
        let chain = segments.takeChain(after: base.position.index)
        let last = chain.last?.last ?? base.position
        let covered = snapshots.prefix { $0.position.index <= last.index }
        snapshots = snapshots.dropFirst(covered.count)
        ranges.append(RestorableRange(snapshots: Array(covered), segments: chain))
      }
      self.ranges = ranges
    }
  }
}

extension ArraySlice<SegmentName> {
  /// Removes the segments that continue the entry `start`, and returns the fewest that reach as far.
  ///
  /// - Precondition: the segments are sorted by their first entries.
  mutating func takeChain(after start: LogIndex) -> [SegmentName] {
    var (chain, reached) = ([SegmentName](), start)
    while true {
      let adjacent = prefix { $0.first <= reached + 1 }
      self = dropFirst(adjacent.count)
      guard let best = adjacent.max(by: SegmentName.endsBefore), best.last.index > reached else {
        return chain
      }
      chain.append(best)
      reached = best.last.index
    }
  }
}

extension SnapshotName {
  static func precedes(_ left: Self, _ right: Self) -> Bool {
    (left.position.index, left.position.time, left.writer) < (
      right.position.index, right.position.time, right.writer
    )
  }
}

extension SegmentName {
  static func beginsBefore(_ left: Self, _ right: Self) -> Bool {
    left.first == right.first ? endsBefore(left, right) : left.first < right.first
  }

  /// Of two files with the same end, the one with exact times comes last, so that it is preferred.
  static func endsBefore(_ left: Self, _ right: Self) -> Bool { left.rank < right.rank }

  private var rank: (LogIndex, Int, MemberID, ArchiveTime) {
    (last.index, timing?.kind == .exact ? 1 : 0, writer, last.time)
  }
}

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
