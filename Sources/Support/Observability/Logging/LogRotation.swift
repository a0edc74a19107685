/// When a log file is put aside, and how many of the old ones stay (`--log-rotation-config-json`).
public struct LogRotation: Sendable, Equatable {
  /// Size at which a new file is begun.
  public var fileBytesMax: Int
  /// Days after which an old file is removed; 0 = never.
  public var daysMax: Int
  /// Old files that are kept; 0 = all.
  public var backupsMax: Int
  /// Old files are named by local time instead of UTC.
  public var usesLocalTime: Bool
  public var compresses: Bool

  public init(
    fileBytesMax: Int, daysMax: Int = 0, backupsMax: Int = 0, usesLocalTime: Bool = false,
    compresses: Bool = false
  ) {
    self.fileBytesMax = fileBytesMax
    self.daysMax = daysMax
    self.backupsMax = backupsMax
    self.usesLocalTime = usesLocalTime
    self.compresses = compresses
  }
}
