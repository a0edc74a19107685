public import ApusBase

/// Relates times to the entries of one history, and knows for which times it cannot.
public struct Timeline {
  /// A stretch of time in which the cluster's state is not known. Its ends do not belong to it.
  public struct Doubt {
    public enum Cause: String {
      case missing = "the backup has no entries from that time"
      case late = "the entries were archived without their times, for example after a restart"
      case clock = "the clock of the member that archived the entries disagrees with other clocks"
      case end = "either the cluster was idle from then on, or its later writes were not archived"
    }

    public let cause: Cause
    /// Nil stands for no limit.
    public let from: ArchiveTime?
    public fileprivate(set) var to: ArchiveTime?
    /// The revisions between which the cluster was in that time.
    public let firstRevision: Int64?
    public fileprivate(set) var lastRevision: Int64?

    func overlaps(_ first: ArchiveTime, _ last: ArchiveTime) -> Bool {
      last > from ?? .min && first < to ?? .max
    }

    public var text: String {
      func point(_ revision: Int64?, _ time: ArchiveTime?) -> String? {
        revision.map { "revision \($0) (\(time.map(TimeText.precise) ?? "time unknown"))" }
      }
      return "between \(point(firstRevision, from) ?? "the beginning") and "
        + "\(point(lastRevision, to) ?? "now"): \(cause.rawValue)"
    }
  }

  /// A segment, and the end of the one before it.
  struct Link {
    let name: SegmentName
    let timing: SegmentTiming
    let previous: LogPosition?

    var clock: ClockID { timing.clock }
    var followsGap: Bool { previous.map { name.first > $0.index + 1 } ?? true }

    /// A time by which the entries of all earlier links were committed.
    var previousBy: ArchiveTime {
      name.timing?.kind == .exact && name.first > previous?.index ?? 0
        ? timing.begin : name.last.time
    }

    /// A time after which the entries of all later links were committed, or 0.
    var nextAfter: ArchiveTime { timing.kind == .exact ? name.last.time : timing.begin }
  }

  /// In the order of the log. The last one has no end.
  public private(set) var doubts: [Doubt] = []
  private var trusted: [Link] = []

  init(_ listing: HistoryListing, now: ArchiveTime) {
    let links = Self.links(listing.segments)
    let distrusted = listing.clocks.distrusted(in: links, now: now)
    var floor: ArchiveTime?
    var open: [Doubt] = []
    for link in links {
      func doubt(_ cause: Doubt.Cause, to: ArchiveTime? = nil) -> Doubt {
        Doubt(
          cause: cause, from: floor, to: to, firstRevision: link.previous?.revision,
          lastRevision: link.name.last.revision)
      }
      if link.followsGap { open.append(doubt(.missing)) }
      guard !distrusted.contains(link.clock) else {
        if link.timing.kind != .idle { open.append(doubt(.clock)) }
        continue
      }
      close(&open, at: link.previousBy)
      if link.nextAfter > floor ?? 0 { floor = link.nextAfter }
      if link.timing.kind == .late { add(doubt(.late, to: link.name.last.time)) }
      trusted.append(link)
    }
    close(&open, at: nil)
    add(
      Doubt(
        cause: .end, from: floor, to: nil, firstRevision: links.last?.name.last.revision,
        lastRevision: nil))
  }

  /// Why the state at `time` is not known; nil if it is.
  public func doubt(at time: ArchiveTime) -> Doubt? {
    let found = doubts.filter { $0.overlaps(time, time) }
    guard let first = found.first else { return nil }
    let last = found.last { $0.cause != .end } ?? first
    return Doubt(
      cause: found.contains { $0.cause == .clock } ? .clock : first.cause, from: first.from,
      to: last.to, firstRevision: first.firstRevision, lastRevision: last.lastRevision)
  }

  /// The segment that says which entry was the last at `time`; nil if that time is in doubt.
  public func segment(at time: ArchiveTime) -> SegmentName? {
    guard doubt(at: time) == nil else { return nil }
    return trusted.last {
      ($0.timing.kind == .exact ? $0.timing.begin : $0.name.last.time) <= time
    }?.name
  }

  private mutating func close(_ open: inout [Doubt], at time: ArchiveTime?) {
    for var doubt in open {
      doubt.to = time
      add(doubt)
    }
    open = []
  }

  private mutating func add(_ doubt: Doubt) {
    guard let last = doubts.last, last.cause == doubt.cause, doubt.from ?? .min < last.to ?? .max
    else { return doubts.append(doubt) }
    doubts[doubts.count - 1].to = doubt.to.map { max($0, last.to ?? $0) }
    doubts[doubts.count - 1].lastRevision = doubt.lastRevision
  }

  private static func links(_ segments: [SegmentName]) -> [Link] {
    var links: [Link] = []
    // Format 1 names no clock. Its files count as one clock until they run backwards.
    var unnamed = ClockID(process: 0)
    for name in bestTimed(of: segments) {
      let previous = links.last?.name.last
      let before = previous?.time ?? 0
      if name.timing == nil, before - name.last.time > SegmentTiming.tolerance {
        unnamed.jumps += 1
      }
      // A return to format 1 takes a restart, after which the WAL is archived again.
      let assumed =
        links.last?.name.timing == nil
        ? SegmentTiming(kind: .exact, begin: min(before + 1, name.last.time), clock: unnamed)
        : SegmentTiming(kind: .late, begin: 0, clock: unnamed)
      links.append(Link(name: name, timing: name.timing ?? assumed, previous: previous))
    }
    return links
  }

  /// Segments that cover all entries in order. Better times are preferred to longer files.
  private static func bestTimed(of segments: [SegmentName]) -> [SegmentName] {
    func rank(_ name: SegmentName) -> Int { name.timing.map { $0.kind == .exact ? 2 : 1 } ?? 0 }
    // Ties are broken as in the catalog, so that the time at which a range ends can be restored.
    func isWorse(_ left: SegmentName, _ right: SegmentName) -> Bool {
      rank(left) == rank(right) ? SegmentName.endsBefore(left, right) : rank(left) < rank(right)
    }
    var rest = segments.sorted(by: SegmentName.beginsBefore)[...]
    var (chosen, candidates) = ([SegmentName](), [SegmentName]())
    var reached: LogIndex = 0
    while true {
      while let next = rest.first, next.first <= reached + 1 {
        candidates.append(rest.removeFirst())
      }
      candidates.removeAll { $0.last.index <= reached }
      if let best = candidates.max(by: isWorse) {
        chosen.append(best)
        reached = best.last.index
      } else if let next = rest.first {
        reached = next.first - 1
      } else {
        return chosen
      }
    }
  }
}

extension BackupTarget {
  /// The last entry at `time`, given the result of ``Timeline/segment(at:)``.
  public func lastEntry(at time: ArchiveTime, in name: SegmentName) throws -> LogIndex {
    guard time < name.last.time else { return name.last.index }
    return try segment(name).batches.prefix { $0.time <= time }.last?.lastIndex ?? name.first - 1
  }
}
