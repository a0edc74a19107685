import ApusBase
import ApusScheduling

/// Decides whether a write whose turn has come is still worth sending.
///
/// It is not if it would miss its deadline. If a similar write has missed its own meanwhile, the
/// load is more than fits, and half of the time is kept spare. Otherwise each write would start
/// at its last moment, and the least jitter would waste the work. A forecast is not enough for that,
/// because it cannot tell a burst from overload.
struct Lateness {
  private var serviceTime = ServiceTime()
  private var appliedAt = Instant.zero
  /// By the magnitude of the timeout, so that a hasty client proves nothing about patient ones.
  private var missedAt: [Int: Instant] = [:]

  mutating func refuses(_ time: WriteTime, now: Instant) -> Bool {
    guard time.hasUsed(quarters: 2, by: now) else { return false }
    guard
      serviceTime.isTooLate(arrivedAt: time.start, deadline: time.deadline, now: now)
        || missedAt[time.allowed.leadingZeroBitCount] ?? .zero > time.start
    else { return false }
    missedAt[time.allowed.leadingZeroBitCount] = now
    return true
  }

  mutating func applied(admittedAt: Instant, now: Instant) {
    serviceTime.finished(begunAt: admittedAt, now: now)
    appliedAt = now
  }

  /// A write has ended without a result. A cancellation after a long wait is a missed deadline too,
  /// because the client's clock started earlier. A stall says nothing about the load.
  mutating func gaveUp(_ time: WriteTime, now: Instant) {
    guard time.hasUsed(quarters: 3, by: appliedAt) else { return }
    missedAt[time.allowed.leadingZeroBitCount] = now
  }
}
