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

  private var unsent: [(receipt: Int, revision: Int64, deliveredAt: Instant)] = []
  private var progressAt = Instant.zero

  var isEmpty: Bool { unsent.isEmpty }

  /// - Parameter revision: the first whose values keep files open, or `max`.
  mutating func add(receipt: Int, revision: Int64, now: Instant) {
    if isEmpty { progressAt = now }
    unsent.append((receipt, revision, now))
  }

  mutating func sent(through receipt: Int, now: Instant) {
    progressAt = now
    unsent.removeAll { $0.receipt <= receipt }
  }

  /// How much of the values of a further delivery counts in the stream's window. A compaction can
  /// cancel the watchers of a full stream, so nothing counts while the client keeps up. Files cost
  /// nothing until their values are compacted.
  func charge(
    for values: DeferredValues.Total, now: Instant, tick: Duration, compactRevision: Int64
  ) -> Int {
    guard let oldest = unsent.first,
      now >= min(progressAt + Self.stall + tick, oldest.deliveredAt + Limits.watcherGrace)
    else { return 0 }
    return unsent.contains { $0.revision <= compactRevision } ? values.bytes : values.bytesInMemory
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
