/// The one test of whether a member is fit to lead. Every transfer that Apus makes by itself uses it.
///
/// A follower's trouble stays its own, but a leader with a full disk raises NOSPACE for the whole
/// cluster, and a damaged leader cannot send a snapshot.
public struct LeaderFitness: Sendable {
  /// With less, the WAL cannot preallocate its next segment, nor the store fill a value file.
  static let freeBytesMin: Int64 = 64 << 20

  public var isShuttingDown = false
  public var isDamaged = false
  /// The least free space among the disks of the WAL and the store; nil if it is unknown.
  public var freeBytes: Int64?
  /// A write was refused for lack of space. A disk quota does that although space is free.
  public var hasRefusedWrite = false
  /// The free space has not been reported for a long time.
  public var isDiskUnresponsive = false
  var isStoreStalled = false
  /// See ``SlownessMonitor`` and ``Probation``.
  var isOrWasSlow = false

  public init() {}

  var isDiskFull: Bool { hasRefusedWrite || freeBytes ?? .max < Self.freeBytesMin }

  /// Why the member should not be given the leadership; nil if it is fit.
  public var objection: String? {
    if isShuttingDown { return "it is shutting down" }
    if isDamaged { return "its data is damaged" }
    if isDiskFull { return "its disk is nearly full" }
    if isOrWasSlow { return "it is, or recently was, much slower than the others" }
    return isDiskUnresponsive || isStoreStalled ? "its disk does not respond" : nil
  }
}
