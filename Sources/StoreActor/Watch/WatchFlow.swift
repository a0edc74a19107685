import ApusBase
import ApusScheduling

/// How far a stream's output has got, in bytes since it was opened.
struct WatchFlow {
  /// After this long without progress, a compaction no longer waits for the stream.
  static let patience = Duration.seconds(Limits.slowClientSeconds)

  var delivered = 0
  var lastReceipt = 0
  var sent = 0
  /// While the window is full: since when the client has taken nothing.
  var idleSince: Instant?
}

/// The deliveries that a stream has not sent yet, and whose previous values keep files open.
struct PinningDeliveries {
  /// A stream that reads reports that once a second, at the next tick.
  private static let stall = Duration.seconds(2)

  private var unsent: [(receipt: Int, revision: Int64, deliveredAt: Instant)] = []
  private var progressAt = Instant.zero

  var isEmpty: Bool { unsent.isEmpty }

  mutating func add(receipt: Int, revision: Int64, now: Instant) {
    if isEmpty { progressAt = now }
    unsent.append((receipt, revision, now))
  }

  mutating func sent(through receipt: Int, now: Instant) {
    progressAt = now
    unsent.removeAll { $0.receipt <= receipt }
  }

  /// Whether further values in files count in the stream's window. A compaction can cancel the watchers
  /// of a full stream, so they count only if it holds compacted ones and does not keep up.
  func areBehind(now: Instant, tick: Duration, compactRevision: Int64) -> Bool {
    guard let compacted = unsent.first(where: { $0.revision <= compactRevision }) else {
      return false
    }
    return now >= min(progressAt + Self.stall + tick, compacted.deliveredAt + Limits.watcherGrace)
  }

  /// The files cost space once their values are compacted, and may do so after a defragmentation.
  /// A stream that keeps reading loses them only if they are compacted and that space is needed.
  func areOverdue(now: Instant, compactRevision: Int64, isDiskTight: () -> Bool) -> Bool {
    let compacted = unsent.first { $0.revision <= compactRevision }
    if now >= progressAt + Limits.watcherGrace { return compacted != nil || isDiskTight() }
    return now >= (compacted?.deliveredAt ?? .never) + Limits.watcherGrace && isDiskTight()
  }
}
