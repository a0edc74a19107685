/// Decides which of the clocks that wrote a history cannot be trusted.
///
/// There are three witnesses: the order of the log, the reader's clock, and the times at which the
/// target stored the files. The last is weak, because uploads can be late and files can be copied.
///
/// A writer that has stored all its files late, as just after an outage, is therefore taken for one
/// with a slow clock until it stores one in time.
struct ClockEvidence {
  /// The files of one clock.
  private struct Uploads {
    /// The least time from a file's last entry to its storage. It is negative if the clock is fast.
    var delay: ArchiveTime
    var written: ClosedRange<ArchiveTime>
    var stored: ClosedRange<ArchiveTime>

    /// Whether the files were stored at the pace of their entries. Copies arrive all at once.
    var isPaced: Bool { written.count > 500 && stored.count > written.count / 2 }
  }

  private static let tolerance = SegmentTiming.tolerance
  /// The reader's clock may be wrong by this much, and an upload late without being a copy.
  private static let slack: ArchiveTime = 60_000

  private var uploads: [ClockID: Uploads] = [:]

  mutating func add(_ name: SegmentName, storedAt time: ArchiveTime) {
    if let clock = name.timing?.clock { add(clock, showing: name.last.time, storedAt: time) }
  }

  mutating func add(_ clock: ClockID, showing written: ArchiveTime, storedAt time: ArchiveTime) {
    func widen(_ range: ClosedRange<ArchiveTime>?, _ time: ArchiveTime) -> ClosedRange<ArchiveTime>
    {
      min(range?.lowerBound ?? time, time)...max(range?.upperBound ?? time, time)
    }
    let known = uploads[clock]
    uploads[clock] = Uploads(
      delay: min(known?.delay ?? .max, time - written),
      written: widen(known?.written, written), stored: widen(known?.stored, time))
  }

  func distrusted(in links: [Timeline.Link], now: ArchiveTime) -> Set<ClockID> {
    let future = Set(links.filter { $0.name.last.time - now > Self.slack }.map(\.clock))
    let others = links.filter { !future.contains($0.clock) }
    return future.union(contradictedByOrder(others)).union(contradictedByTarget(others))
  }

  private func contradictedByOrder(_ links: [Timeline.Link]) -> Set<ClockID> {
    var found: Set<ClockID> = []
    var reached: [ClockID: ArchiveTime] = [:]
    for link in links {
      for (earlier, time) in reached where earlier != link.clock {
        let runsBackwards = time - link.previousBy > SegmentTiming.tolerance
        guard runsBackwards || earlier.process == link.clock.process else { continue }
        switch (targetPrefers(earlier, to: link.clock), targetPrefers(link.clock, to: earlier)) {
        case (true, false): found.insert(link.clock)
        case (false, true): found.insert(earlier)
        // A clock that is set forward was slow before. After a step back, either may be wrong.
        default: found.formUnion(runsBackwards ? [earlier, link.clock] : [earlier])
        }
      }
      reached[link.clock] = max(reached[link.clock] ?? 0, link.nextAfter)
    }
    return found
  }

  /// A wrong clock leaves the order intact if it is the first one, or if the cluster was idle.
  private func contradictedByTarget(_ links: [Timeline.Link]) -> Set<ClockID> {
    let best = uploads.values.map { abs($0.delay) }.min() ?? .max
    var found: Set<ClockID> = []
    var nextTrustedTime = ArchiveTime.max
    for link in links.reversed() {
      guard let upload = uploads[link.clock] else { continue }
      // Files that were stored long after their successors were written have been copied.
      let isCopy = upload.stored.lowerBound - Self.slack > nextTrustedTime
      let lagsOthers = [Self.tolerance, Self.slack].contains { best <= $0 && upload.delay > $0 }
      let isSlow = !isCopy && (lagsOthers || (upload.delay > Self.tolerance && upload.isPaced))
      // Neither a late upload nor a copy stores a file before its entries were written.
      if isSlow || upload.delay < -Self.tolerance {
        found.insert(link.clock)
      } else {
        nextTrustedTime = link.previousBy
      }
    }
    return found
  }

  /// Whether `clock` agrees with the target's, and `other` clearly less so.
  private func targetPrefers(_ clock: ClockID, to other: ClockID) -> Bool {
    guard let delay = uploads[clock]?.delay, abs(delay) <= Self.tolerance else { return false }
    guard let rival = uploads[other]?.delay else { return true }
    return abs(rival) > abs(delay) && abs(rival - delay) > Self.tolerance / 2
  }
}
