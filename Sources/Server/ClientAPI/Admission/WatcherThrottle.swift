import ApusBase
import ApusScheduling
import StoreActor

/// Slows writes down while watchers catch up. It alternates long holds with single ticks in which
/// writes pass, so that they still meet their deadlines.
struct WatcherThrottle {
  var level = WriteYield.no
  private var isBetweenHolds = false
  private var holdEnd = Instant.zero
  private var exemptionsLeft = Limits.watcherHoldExemptions

  var holdsWrites: Bool { level != .no && !isBetweenHolds }

  /// Whether the only write of a client, a small one, may pass the hold. Busy clients soon have a
  /// write in the queue, which leaves the exemptions to those that write little.
  mutating func takeExemption() -> Bool {
    guard exemptionsLeft > 0 else { return false }
    exemptionsLeft -= 1
    return true
  }

  mutating func tick(now: Instant) {
    exemptionsLeft = Limits.watcherHoldExemptions
    if !holdsWrites { holdEnd = now + Limits.watcherHoldMax }
    isBetweenHolds = now >= holdEnd
  }
}
