import ApusBase
import ApusScheduling
import StoreActor

/// Slows writes down while watchers catch up. It alternates long holds with single ticks in which
/// writes pass, so that they still meet their deadlines.
struct WatcherThrottle {
  var level = WriteYield.no
  private var isBetweenHolds = false
  private var holdEnd = Instant.zero
  private var exemptedSinceTick: Set<ClientIdentity> = []

  var holdsWrites: Bool { level != .no && !isBetweenHolds }

  /// Whether the only write of a client, a small one, may pass the hold. Busy clients soon have a
  /// write in the queue, which leaves the exemptions to those that write little.
  mutating func takeExemption(for client: ClientIdentity) -> Bool {
    exemptedSinceTick.count < Limits.watcherHoldExemptions
      && exemptedSinceTick.insert(client).inserted
  }

  mutating func tick(now: Instant) {
    exemptedSinceTick.removeAll()
    if !holdsWrites { holdEnd = now + Limits.watcherHoldMax }
    isBetweenHolds = now >= holdEnd
  }
}
