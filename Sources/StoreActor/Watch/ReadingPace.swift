import ApusBase
import ApusScheduling

/// Tells from the times at which a stream was blocked who keeps its lagging watchers waiting.
struct ReadingPace {
  enum Kind: Comparable {
    /// The client has stopped reading.
    case stopped
    case slow
    /// The client is the bottleneck, but reads a full queue within ``Limits/watcherPatience``.
    case brisk
    /// The client waits for the member for more than a quarter of the time.
    case starved
  }

  private var isBlocked = true
  private var changedAt: Instant
  private var lastBlock: Duration?
  /// Three times the recent time in which the stream took events, less the time in which it did not.
  private var balance = Duration.zero

  init(blockedAt now: Instant) { changedAt = now }

  mutating func set(isBlocked: Bool, now: Instant) {
    guard isBlocked != self.isBlocked else { return }
    if !isBlocked { lastBlock = now - changedAt }
    (balance, self.isBlocked, changedAt) = (balance(now: now), isBlocked, now)
  }

  func kind(now: Instant) -> Kind {
    let block = isBlocked ? now - changedAt : .zero
    guard let lastBlock else { return block < Limits.watcherPatience ? .slow : .stopped }
    guard block < .seconds(Limits.slowClientSeconds) else { return .stopped }
    if balance(now: now) > .zero { return .starved }
    return max(block, lastBlock) < Limits.watcherPatience ? .brisk : .slow
  }

  private func balance(now: Instant) -> Duration {
    let sum = balance + (now - changedAt) * (isBlocked ? -1 : 3)
    return min(max(sum, .zero - Limits.watcherPatience), Limits.watcherPatience)
  }
}
