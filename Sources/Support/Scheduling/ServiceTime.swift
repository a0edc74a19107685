public import ApusBase

/// How long a request takes once it has left its queue, and so whether it is still worth starting.
///
/// A first-in, first-out queue under overload otherwise starts each request just before its
/// deadline, and does all its work for clients that have gone.
///
/// One request is timed per round, and a round ends when a request that began in it has finished.
/// The estimate is the lower of the last two, so a single stall never counts.
public struct ServiceTime: Sendable {
  private var samples = (latest: Duration.zero, previous: Duration.zero)
  private var roundStart = Instant.zero

  public init() {}

  public var estimate: Duration { min(samples.latest, samples.previous) }

  public mutating func finished(begunAt: Instant, now: Instant) {
    guard begunAt >= roundStart else { return }
    (samples, roundStart) = ((now - begunAt, samples.latest), now)
  }

  /// Whether a request would probably miss its deadline if it began now. The estimate gets half
  /// again for jitter. A request with half of its time left always begins, which corrects an
  /// estimate that is out of date.
  public func isTooLate(arrivedAt: Instant, deadline: Instant, now: Instant) -> Bool {
    now + (now - arrivedAt) >= deadline
      && now + .nanoseconds(estimate.nanoseconds * 3 / 2) >= deadline
  }
}
