/// Decides which part of the history is read next for lagging watchers.
///
/// One sweep moves up through the history like an elevator, and takes along each watcher whose
/// next revision it reaches. At the current revision it starts again from the lowest watcher. So
/// any number of watchers share one scan, and new watchers cannot starve those that are under way.
///
/// A pass reads whole revisions, so a stream may exceed its limit by one copy of a revision. Its
/// further watchers get that revision at once until their events outnumber the changes by two
/// million, or about 25,000 share a change. With many different, overlapping ranges, the time is
/// more than linear: 1,000 watchers on 10,000 keys take 17 CPU seconds, as on etcd 3.5.
struct HistorySweep: Sendable {
  /// The revision at which the sweep continues. Watchers below it wait for the next sweep.
  private var position: Int64 = 0
  private var hasLastTurn = false
  /// Revisions that the sweep must read before the store turns to more writes.
  private var revisionsDue: Int64 = 0

  var isOverdue: Bool { revisionsDue > 0 }

  /// The sweep reads two revisions for each new one, so it catches up at any write rate.
  mutating func revisionWritten() { revisionsDue += 2 }

  /// Clears the revisions that are due, because no more events can be sent for now.
  mutating func rest() { revisionsDue = 0 }

  /// Where the next pass begins; nil if no watcher can take events.
  ///
  /// A watcher that is nearly current should not wait for a long sweep. So every other pass goes to
  /// the watchers in the last quarter of the sweep's way, which costs a quarter of a scan.
  /// - Parameters:
  ///   - needed: the next revision of each lagging watcher that can take events.
  ///   - passSize: the revisions in one pass.
  mutating func nextPass(
    needed: [Int64], currentRevision: Int64, passSize: Int64
  ) -> (from: Int64, isSweep: Bool)? {
    func lowest(atLeast bound: Int64) -> Int64? { needed.lazy.filter { $0 >= bound }.min() }
    guard let from = lowest(atLeast: position) ?? needed.min() else {
      rest()
      return nil
    }
    let lastQuarter = currentRevision - (currentRevision - from) / 4
    if hasLastTurn, let near = lowest(atLeast: lastQuarter), near - from >= passSize {
      hasLastTurn = false
      return (near, false)
    }
    hasLastTurn = true
    return (from, true)
  }

  /// A pass of the sweep has served all its watchers from `from` up to, but not including, `next`.
  mutating func advance(from: Int64, to next: Int64, currentRevision: Int64) {
    position = next > currentRevision ? 0 : next
    revisionsDue = max(0, revisionsDue - max(1, next - from))
  }
}
