// Times as people read them.

import ApusBase

enum Clock {
  /// The local time of day, `12:03:04.123`.
  static func timeOfDay() -> String {
    let (seconds, attoseconds) = WallClock.now.components
    let local = CalendarTime(seconds, zoneOffset: WallClock.zoneOffset(at: seconds))
    return local.clockText + "." + NumberText.padded(attoseconds / 1_000_000_000_000_000, 3)
  }

  /// A duration in its two largest units: `12s`, `3m04s`, `2h05m`, `4d03h`.
  static func uptime(seconds: Int) -> String {
    let (days, hours) = (seconds / 86400, seconds / 3600 % 24)
    let minutes = seconds / 60 % 60
    if days > 0 { return "\(days)d\(NumberText.padded(hours, 2))h" }
    if hours > 0 { return "\(hours)h\(NumberText.padded(minutes, 2))m" }
    if minutes > 0 { return "\(minutes)m\(NumberText.padded(seconds % 60, 2))s" }
    return "\(seconds)s"
  }

  /// A wait with one decimal: `0.7 s`.
  static func wait(_ time: Duration) -> String {
    let tenths = (time.wholeMilliseconds + 50) / 100
    return "\(tenths / 10).\(tenths % 10) s"
  }
}
