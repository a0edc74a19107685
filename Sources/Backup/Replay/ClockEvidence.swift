/// Decides which of the clocks that wrote a history cannot be trusted.
///
/// There are three witnesses: the order of the log, the reader's clock, and the times at which the
/// target stored the files. The last is weak, because uploads can be late and files can be copied.
struct ClockEvidence {
  /// A prompt upload is stored within this time of its last entry.
  private static let prompt: ArchiveTime = 3000
  /// The clocks of the reader and of the target may be wrong by this much.
  private static let slack: ArchiveTime = 60_000

  /// The least distance of each clock from the target's, and when its first file was stored.
  private var uploads: [ClockID: (distance: ArchiveTime, first: ArchiveTime)] = [:]

  mutating func add(_ name: SegmentName, storedAt time: ArchiveTime) {
    guard let clock = name.timing?.clock else { return }
    let known = uploads[clock] ?? (.max, .max)
    uploads[clock] = (min(known.distance, abs(time - name.last.time)), min(known.first, time))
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
        switch (agreesWithTarget(earlier), agreesWithTarget(link.clock)) {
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
    guard uploads.values.contains(where: { $0.distance <= Self.slack }) else { return [] }
    var found: Set<ClockID> = []
    var nextTrustedTime = ArchiveTime.max
    for link in links.reversed() {
      // Files that were stored long after their successors were written have been copied.
      if let upload = uploads[link.clock], upload.distance > Self.slack,
        upload.first - Self.slack <= nextTrustedTime
      {
        found.insert(link.clock)
      } else {
        nextTrustedTime = link.previousBy
      }
    }
    return found
  }

  private func agreesWithTarget(_ clock: ClockID) -> Bool {
    uploads[clock].map { $0.distance <= Self.prompt } ?? false
  }
}
