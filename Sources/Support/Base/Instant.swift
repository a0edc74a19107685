internal import Glibc

/// A moment of the monotonic clock: comparable between threads, not between machines.
///
/// `ContinuousClock` uses 128-bit arithmetic, which is measurably slow where every request is timed.
/// This type needs it only to add or compare a `Duration`.
public struct Instant: Comparable, Hashable, Sendable {
  /// Earlier than all others.
  public static let zero = Instant(nanoseconds: 0)
  /// Later than all others.
  public static let never = Instant(nanoseconds: .max)

  /// Since the machine was started.
  public let nanoseconds: UInt64

  public init(nanoseconds: UInt64) { self.nanoseconds = nanoseconds }

  public static var now: Instant {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return Instant(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
  }

  /// Seconds from `earlier` to here.
  public func seconds(since earlier: Instant) -> Double {
    Double(nanoseconds - min(earlier.nanoseconds, nanoseconds)) / 1e9
  }

  public static func < (left: Instant, right: Instant) -> Bool {
    left.nanoseconds < right.nanoseconds
  }

  public static func - (later: Instant, earlier: Instant) -> Duration {
    .nanoseconds(Int64(bitPattern: later.nanoseconds &- earlier.nanoseconds))
  }

  public static func - (moment: Instant, duration: Duration) -> Instant {
    Instant(nanoseconds: moment.nanoseconds - min(duration.nanoseconds, moment.nanoseconds))
  }

  /// ``never`` if it is too far off.
  public static func + (moment: Instant, duration: Duration) -> Instant {
    let (sum, overflow) = moment.nanoseconds.addingReportingOverflow(
      duration.nanoseconds)
    return overflow ? .never : Instant(nanoseconds: sum)
  }
}

/// Sleeps. It is only for threads that serve no actor that others wait for.
public func blockThread(for time: Duration) {
  usleep(UInt32(clamping: time.wholeNanoseconds / 1000))
}
