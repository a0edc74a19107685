import ApusBase
import ApusScheduling

/// The writes of one client, and whether the client offers more than its share of the cluster.
///
/// A forecast cannot tell a burst from overload, because the window grows and stalls end. So new
/// writes are refused only after a queued one has really run out of time, and only until the queue
/// is empty again.
final class WriteAccount {
  /// Admitted and not yet applied.
  let inFlight = Budget()
  let queuedBytes = Budget()
  let queuedCost = Budget()
  /// All that has been admitted from the queue.
  private(set) var servedCost = 0
  /// The longest timeout that was missed, and how fast the queue moved for the last write in it.
  private var overload: (timeout: Duration, cost: Int, time: Duration)?

  var hasQueued: Bool { queuedCost.used > 0 }

  func forgetOverload() { overload = nil }

  func served(_ write: PendingWrite, now: Instant) {
    servedCost += write.fairCost
    if let timeout = overload?.timeout { measure(write, missedTimeout: timeout, now: now) }
  }

  func missed(_ write: PendingWrite, now: Instant) {
    measure(write, missedTimeout: max(write.timeout, overload?.timeout ?? .zero), now: now)
  }

  private func measure(_ write: PendingWrite, missedTimeout: Duration, now: Instant) {
    let cost = servedCost - write.servedBefore
    // A queue that has not moved at all shows a stall, which says nothing about capacity.
    overload = cost > 0 ? (missedTimeout, cost, now - write.arrivedAt) : nil
  }

  /// A missed deadline proves nothing about writes that have clearly more time.
  func isOverloaded(for timeout: Duration) -> Bool {
    overload.map { !timeout.clearlyExceeds($0.timeout) } ?? false
  }

  /// Whether a new write would spend more than half of its spare time in the queue. The other half
  /// absorbs changes of speed, so that the writes that are accepted do succeed.
  func refuses(timeout: Duration, serviceTime: Duration) -> Bool {
    guard let overload, isOverloaded(for: timeout) else { return false }
    return overload.time * queuedCost.used * 2 > (timeout - serviceTime) * overload.cost
  }
}

extension Duration {
  /// Timeouts that a client has set alike differ a little when they arrive.
  func clearlyExceeds(_ other: Duration) -> Bool { nanoseconds / 5 > other.nanoseconds / 4 }
}
