import ApusBase
import ApusScheduling

enum DiskShortage {
  case absent
  /// A defragmentation or a snapshot may not fit.
  case mild
  /// Writes may soon be refused.
  case severe
}

/// The deliveries with deferred values that a stream has not sent yet.
///
/// Pinned values of 512 bytes or more normally stay in their files, outside the quota. Smaller ones
/// are copied, so a compaction first waits for their clients. A slow client can hold a minute of
/// deletions. With less than 256 MiB free, or while commits lack space, a stall of 2 s ends its
/// stream. So does a lag of a minute, if less than that plus twice the live store is free.
struct UnsentValues {
  private struct Delivery {
    /// Weak, so that the memory is free as soon as a stalled client is disconnected.
    weak var values: DeferredValues?
    let total: DeferredValues.Total
    let receipt: Int
    let deliveredAt: Instant
  }

  /// A stream that reads reports that once a second, at the next tick.
  private static let stall = Duration.seconds(2)

  private var inStore: [Delivery] = []
  private var pinned: [Delivery] = []
  private var progressAt = Instant.zero

  var isEmpty: Bool { inStore.isEmpty && pinned.isEmpty }
  var firstUnpinned: Int64? { inStore.map(\.total.firstRevision).min() }

  mutating func add(_ values: DeferredValues, receipt: Int, now: Instant) {
    if isEmpty { progressAt = now }
    inStore.append(
      Delivery(values: values, total: values.total, receipt: receipt, deliveredAt: now))
  }

  mutating func sent(through receipt: Int, now: Instant) {
    progressAt = now
    inStore.removeAll { $0.receipt <= receipt }
    pinned.removeAll { $0.receipt <= receipt }
  }

  /// Returns the values that the caller has to pin.
  mutating func takeUnpinned(through revision: Int64) -> [DeferredValues] {
    let taken = inStore.filter { $0.total.firstRevision <= revision }
    inStore.removeAll { $0.total.firstRevision <= revision }
    pinned += taken
    return taken.compactMap(\.values)
  }

  /// Whether a client that still reads has small values, which a compaction would have to copy.
  func deserveWait(ofCompactionAt revision: Int64, now: Instant) -> Bool {
    now < progressAt + WatchFlow.patience
      && inStore.contains { $0.total.hasSmall && $0.total.firstRevision <= revision }
  }

  /// Whether some are pinned for a client that has stalled, or is further behind than a compaction
  /// would wait.
  func areHoarded(now: Instant, tick: Duration) -> Bool {
    guard let oldest = pinned.first else { return false }
    return now >= min(progressAt + Self.stall + tick, oldest.deliveredAt + Limits.watcherGrace)
  }

  /// Pinned files take disk space. The more that is needed, the sooner their stream has to end.
  func areOverdue(now: Instant, tick: Duration, shortage: () -> DiskShortage) -> Bool {
    guard let oldest = pinned.first(where: \.total.hasLarge) else { return false }
    return now >= progressAt + Limits.watcherGrace
      || now >= oldest.deliveredAt + Limits.watcherGrace && shortage() != .absent
      || now >= progressAt + Self.stall + tick * 2 && shortage() == .severe
  }
}
