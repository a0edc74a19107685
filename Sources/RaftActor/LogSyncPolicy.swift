import ApusBase

/// Decides which thread writes a batch of the log: the LOG thread, or the loop in its place.
///
/// A write that the loop does itself saves two hand-overs between threads, a sixth of the put of a single
/// client. But clients and heartbeats wait meanwhile, until the disk is done or the loop's stand-in comes. So it only does
/// this for a few entries, when it has used less than half of its processor, on a disk whose syncs take less
/// than a millisecond in the mean, and not for a minute after a sync that took 100 ms.
struct LogSyncPolicy: Sendable {
  /// Entries of a batch beyond which there is enough work for two threads.
  static let entriesMax = 4
  static let bytesMax = 64 << 10
  /// The mean time of a sync up to which the loop can wait for it.
  static let promptSync: Duration = .milliseconds(1)
  /// A single sync that nobody should wait for again soon, and how soon.
  static let stall: Duration = .milliseconds(100)
  static let stallMemory: Duration = .seconds(60)
  /// How long the loop's use of its processor is watched before it counts.
  static let window: Duration = .milliseconds(5)

  /// Mean time of a sync, of the last sixteen or so. A disk has to prove that it is quick.
  private var meanSync = promptSync * 16
  private var stalledUntil: Instant = .zero
  private var windowStart: (time: Instant, used: Duration) = (.zero, .zero)
  private var isCalm = false

  /// A sync has taken so long, on whichever thread.
  mutating func synced(took: Duration, now: Instant) {
    // To divide a `Duration` takes a microsecond.
    meanSync = .nanoseconds((meanSync.wholeNanoseconds * 15 + took.wholeNanoseconds) / 16)
    if took >= Self.stall { stalledUntil = now + Self.stallMemory }
  }

  /// Whether the loop should write this batch itself.
  ///
  /// - Parameter processorTime: what the loop's thread has used in all; asked for once per window.
  mutating func isForLoop(_ batch: LogBatch, now: Instant, processorTime: () -> Duration) -> Bool {
    let elapsed = now - windowStart.time
    if elapsed >= Self.window {
      let used = processorTime()
      isCalm = used - windowStart.used <= elapsed / 2
      windowStart = (now, used)
    }
    return isCalm && meanSync <= Self.promptSync && now >= stalledUntil && Self.isSmall(batch)
  }

  /// A write that needs no sync is waited for by nobody: the LOG thread may have it.
  private static func isSmall(_ batch: LogBatch) -> Bool {
    guard batch.mustSync, batch.entries.count <= entriesMax, batch.releaseThrough == nil else {
      return false
    }
    return batch.entries.reduce(0) { $0 + $1.data.count } <= bytesMax
  }
}
