import ApusBase
import ApusScheduling

/// Slows writes down while watchers catch up. It alternates long holds with single ticks in which a
/// few writes pass, so that clients that write little still meet their deadlines.
struct WatcherThrottle {
  var isOn = false
  private var isBetweenHolds = false
  private var holdEnd = Instant.zero

  var holdsWrites: Bool { isOn && !isBetweenHolds }

  mutating func tick(now: Instant) {
    if !holdsWrites { holdEnd = now + Limits.watcherHoldMax }
    isBetweenHolds = now >= holdEnd
  }
}
