// How long a client may rely on a lease.

import ApusBase
import Synchronization

/// The period that one answered grant or keepalive guarantees.
///
/// It counts from when the request was sent. The server restarts the TTL at some moment between
/// the request and the response, and the response may be delayed for any length of time.
struct LeaseTerm: Sendable {
  /// Longer TTLs are treated as this, which is safe and keeps the arithmetic in range.
  private static let secondsMax: Int64 = 30 * 86400

  let requestedAt: Instant
  let ttl: Duration

  init(requestedAt: Instant, seconds: Int64) {
    self.requestedAt = requestedAt
    ttl = .seconds(min(max(seconds, 1), Self.secondsMax))
  }

  var renewalTime: Instant { requestedAt + ttl / 3 }
  /// How long a keepalive may stay unanswered before another member is asked as well.
  var retryInterval: Duration { ttl / 10 }
  /// Time for the holder to stop, and for clocks that run at different rates.
  var margin: Duration { max(ttl / 10, .milliseconds(300)) }
  var earliestExpiry: Instant { requestedAt + ttl }
  var safeUntil: Instant { earliestExpiry - margin }
}

/// Whether a lease can still be relied on. The loop updates it, and any thread may read it.
final class LeaseValidity: Sendable {
  private struct State {
    var term: LeaseTerm
    var end: EtcdClientError?
    var onLoss: (@Sendable () -> Void)?
  }

  private let state: Mutex<State>

  init(_ term: LeaseTerm) { state = Mutex(State(term: term)) }

  var term: LeaseTerm { state.withLock { $0.term } }

  /// Why the lease cannot be relied on; nil while it can. This reads the clock, so it is right
  /// even if the loop has not run yet after a pause of the process.
  var loss: EtcdClientError? {
    state.withLock { $0.end ?? (Instant.now < $0.term.safeUntil ? nil : .leaseLost) }
  }

  /// Returns false if it is too late, so that a loss is final once anyone can have seen it. After a
  /// pause of this process, a response may be read before the timer for the loss fires.
  func extend(to term: LeaseTerm) -> Bool {
    state.withLock { state in
      guard Instant.now < state.term.safeUntil else { return false }
      state.term = term
      return true
    }
  }

  func end(_ reason: EtcdClientError) {
    let onLoss = state.withLock { state in
      state.end = reason
      return state.onLoss.take()
    }
    onLoss?()
  }

  /// Calls `action` when the lease is lost, or now if it is lost already. Replaces the last action.
  func onLoss(_ action: @escaping @Sendable () -> Void) {
    let hasEnded = state.withLock { state in
      if state.end == nil { state.onLoss = action }
      return state.end != nil
    }
    if hasEnded { action() }
  }
}
