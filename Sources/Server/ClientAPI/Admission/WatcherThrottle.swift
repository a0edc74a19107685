import ApusBase
import ApusScheduling
import StoreActor

/// Slows writes down while watchers catch up. It alternates long holds with single ticks in which
/// writes pass, so that clients that write little still meet their deadlines.
struct WatcherThrottle {
  var level = WriteYield.no
  private var isBetweenHolds = false
  private var holdEnd = Instant.zero

  var holdsWrites: Bool { level != .no && !isBetweenHolds }

  mutating func tick(now: Instant) {
    if !holdsWrites { holdEnd = now + Limits.watcherHoldMax }
    isBetweenHolds = now >= holdEnd
  }
}
