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

/// The deliveries with deferred values that a stream has not sent yet.
struct PinningDeliveries {
  /// A stream that reads reports that once a second, at the next tick.
  private static let stall = Duration.seconds(2)

  private var unsent: [(receipt: Int, revision: Int64, copied: Int, deliveredAt: Instant)] = []
  private var progressAt = Instant.zero
  /// What their values in memory count in the stream's window.
  private(set) var copied = 0

  var isEmpty: Bool { unsent.isEmpty }

  /// - Parameter revision: the first whose values keep files open, or `max`.
  mutating func add(receipt: Int, revision: Int64, copied: Int = 0, now: Instant) {
    if isEmpty { progressAt = now }
    unsent.append((receipt, revision, copied, now))
    self.copied += copied
  }

  mutating func sent(through receipt: Int, now: Instant) {
    progressAt = now
    unsent.removeAll { $0.receipt <= receipt }
    copied = unsent.reduce(0) { $0 + $1.copied }
  }

  /// Whether the client has stalled, or needs longer than a compaction would wait for it.
  func areBehind(now: Instant, tick: Duration) -> Bool {
    guard let oldest = unsent.first else { return false }
    return now >= min(progressAt + Self.stall + tick, oldest.deliveredAt + Limits.watcherGrace)
  }

  func holdFiles(compactedAt revision: Int64) -> Bool {
    unsent.contains { $0.revision <= revision }
  }

  /// The files cost space once their values are compacted, and may do so after a defragmentation.
  /// A stream that keeps reading loses them only if they are compacted and that space is needed.
  func areOverdue(now: Instant, compactRevision: Int64, isDiskTight: () -> Bool) -> Bool {
    guard unsent.contains(where: { $0.revision < .max }) else { return false }
    let compacted = unsent.first { $0.revision <= compactRevision }
    if now >= progressAt + Limits.watcherGrace { return compacted != nil || isDiskTight() }
    return now >= (compacted?.deliveredAt ?? .never) + Limits.watcherGrace && isDiskTight()
  }
}
