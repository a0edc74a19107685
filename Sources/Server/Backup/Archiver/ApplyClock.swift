import ApusBase

/// Decides whether the time at which this member applied an entry is also the time of its commit.
///
/// Raft entries have no times, and a member that was stopped, paused or cut off applies them late.
/// So the member makes linearizable reads at short intervals. An entry that it applies after such a
/// read was committed after the read began.
struct ApplyClock {
  private static let probeInterval = Duration.milliseconds(SegmentTiming.tolerance / 4)

  private var clock: ClockID
  /// The wall clock minus the monotonic clock. NTP slews both alike (clock_gettime(2)), so this
  /// changes only when the clock is set or the machine is suspended.
  private var offset: ArchiveTime?
  /// When the newest successful read began.
  private var currentAt: Instant?
  private var nextProbe = Instant.zero

  init(process: UInt32) { clock = ClockID(process: process) }

  /// Returns whether a read is to be made now. It does not wait for a read that may have been lost.
  mutating func beginProbe(now: Instant) -> Bool {
    guard now >= nextProbe else { return false }
    nextProbe = now + Self.probeInterval
    return true
  }

  mutating func probeSoon() { nextProbe = .zero }

  mutating func probed(began: Instant) { currentAt = max(currentAt ?? began, began) }

  mutating func timing(of batch: AppliedBatch, appliedAt: Instant) -> SegmentTiming {
    let offset = batch.time - Self.milliseconds(appliedAt)
    if abs(offset - (self.offset ?? offset)) > SegmentTiming.tolerance {
      clock.jumps &+= 1
      currentAt = nil
    }
    self.offset = offset
    let earliest = currentAt.map { Self.milliseconds($0) + offset }
    if let earliest, batch.time - earliest <= SegmentTiming.tolerance {
      return SegmentTiming(kind: .exact, begin: batch.time, clock: clock)
    }
    return SegmentTiming(kind: .late, begin: max(earliest ?? 0, 0), clock: clock)
  }

  private static func milliseconds(_ instant: Instant) -> ArchiveTime {
    ArchiveTime(instant.nanoseconds / 1_000_000)
  }
}
