import ApusBase
import ApusScheduling

/// How far writes yield, so that watchers can get past a compaction.
public enum WriteYield: Sendable {
  case no
  /// Writes are held back for moments, and then all go on.
  case pauses
  /// Only a few writes pass between the pauses, so that an overloaded member has time for watchers.
  case trickles
}

/// Keeps compacted history for watchers that are behind although their clients keep reading.
///
/// If such a watcher were cancelled, its client would list everything again, and add to the load that
/// has left it behind. Instead, writes yield while they exceed half of its pace.
struct Reprieve {
  /// Longer than a client that has just stopped reading can count as starved.
  private static let overloadTime = Limits.watcherPatience * 2

  /// The compact revision before the reprieve. Nothing from here on is removed while it lasts.
  let keptRevision: Int64
  private(set) var writeYield = WriteYield.no
  /// The oldest revision that was needed, and the store's revision, when it began.
  private let first: (needed: Int64, current: Int64)
  private let graceEnd: Instant
  private var starvedSince: Instant

  init(keptRevision: Int64, needed: Int64, current: Int64, now: Instant) {
    self.keptRevision = keptRevision
    first = (needed, current)
    (starvedSince, graceEnd) = (now, now + Limits.watcherGrace)
  }

  /// - Parameter pace: of the fastest client.
  /// - Returns: false if the watchers gain no ground. The permitted lag shrinks with each write, which
  ///   bounds the history that is kept.
  mutating func update(needed: Int64, current: Int64, pace: ReadingPace.Kind, now: Instant) -> Bool
  {
    let written = current - first.current
    if pace != .starved { starvedSince = now }
    if pace >= .brisk, 2 * written > needed - first.needed {
      writeYield = now - starvedSince >= Self.overloadTime ? .trickles : .pauses
    } else {
      writeYield = .no
    }
    return now < graceEnd || current - needed <= 2 * (first.current - first.needed) - written / 4
  }
}
