internal import Glibc

/// The time of day that people and other machines go by. It may jump: what measures a wait asks the monotonic clock.
public enum WallClock {
  /// Since 1970 began in UTC.
  public static var now: Duration {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return .seconds(time.tv_sec) + .nanoseconds(time.tv_nsec)
  }

  /// ``now`` in whole seconds.
  public static var seconds: Int64 { now.components.seconds }

  /// By how many seconds this machine's time zone is ahead of UTC at a moment.
  public static func zoneOffset(at seconds: Int64) -> Int {
    var (time, local) = (time_t(seconds), tm())
    localtime_r(&time, &local)
    return local.tm_gmtoff
  }
}
