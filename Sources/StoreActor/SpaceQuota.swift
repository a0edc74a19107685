public import ApusBase

/// Who makes room in the store (`--space-policy`).
public enum SpacePolicy: Sendable {
  /// The operator: the quota counts free pages too, as etcd does.
  case manual
  /// The member: the quota counts what is in use, and history goes when that runs short.
  case auto
}

/// What the store takes of its quota, for whoever lets writes in or makes room.
public struct StoreSpace: Equatable, Sendable {
  public var policy: SpacePolicy
  /// Bytes that count.
  public var usedBytes: Int64
  /// nil: no quota, and nothing below means anything.
  public var quotaBytes: Int64?
  /// What may still be written; nil: anything.
  public var leftBytes: Int64?
  /// What the last compaction had to leave.
  public var keptBytes: Int64
  /// History should go, and how much of it.
  public var shortage: Shortage
  /// The earliest revision at which a compaction frees enough to help; nil if none does.
  public var usefulRevision: Int64?
  /// Everything up to here is compacted.
  public var compactRevision: Int64
  /// What that removes is not all gone from the file.
  public var isCompacting: Bool
  /// This member has told that its space is used up.
  public var alarmIsRaised: Bool
  /// A former member whose NOSPACE alarm is still raised, as after a rejoin or a restore.
  public var orphanedAlarm: MemberID?
  /// The file system has room for some more segments of the log.
  public var diskHasRoom: Bool

  public enum Shortage: Sendable {
    case none
    /// Half of the history will do.
    case near
    /// Whatever may go.
    case here
  }
}

/// Decides how much may be written. A value; every member asks its own.
///
/// Under ``SpacePolicy/auto`` a store may grow beyond its quota, up to a ceiling, while a compaction
/// can free space. The quota becomes firm when there is no history, when two compactions in a row
/// left too much, or when none came within ``patience`` (because history is to be retained, or the
/// leader does not compact).
struct SpaceQuota: Sendable {
  /// Which member has raised the NOSPACE alarm.
  enum Alarm {
    case none, own, other
  }

  static let patience: Duration = .seconds(5)
  private static let slackBytesMin: Int64 = 64 << 20

  let policy: SpacePolicy
  let bytes: Int64?
  /// What the last compaction had to leave.
  private(set) var keptBytes: Int64 = 0
  /// The last buffer of a compaction whose gain can be told once that is in the file.
  var measuredBuffer: UInt64?
  /// How much more free disk space is needed before an alarm can be cleared.
  var diskShortfall: Int64 = 0
  var history = HistorySize()
  /// See ``StoreSpace/usefulRevision``.
  private(set) var usefulRevision: Int64?
  /// The quota is reached since then, or since a compaction was last at work.
  private var reachedAt: Instant?
  /// Compactions since then that did not help. The first may have begun when half of the history was enough.
  private var fruitless = 0
  private var isFirm = false

  init(policy: SpacePolicy, bytes: Int64?) {
    self.policy = policy
    self.bytes = bytes
  }

  /// What a store may take while it waits for a compaction.
  private func ceiling(_ quota: Int64) -> Int64 { quota + max(quota / 2, Self.slackBytesMin) }

  /// What may still be written; nil: anything.
  func left(used: Int64) -> Int64? {
    bytes.map { quota in
      (policy == .manual || isFirm ? quota : ceiling(quota)) - used
    }
  }

  /// - Parameter isUnderAlarm: some member has told that its space is used up.
  func shortage(used: Int64, isUnderAlarm: Bool) -> StoreSpace.Shortage {
    guard let quota = bytes, policy == .auto else { return .none }
    if isUnderAlarm || used >= quota / 20 * 19 { return .here }
    // With much to keep there is less room for history, and no use in looking for it all the time.
    return used >= max(quota / 10 * 8, (keptBytes + quota) / 2) ? .near : .none
  }

  /// The usage below which the alarm is cleared, so that the next write does not raise it again.
  static func alarmClearsBelow(_ quota: Int64) -> Int64 { quota / 10 * 9 }

  /// History is compacted in portions of at least this size. Otherwise live data near the quota
  /// would cause a compaction after every few writes.
  private static func portion(_ quota: Int64) -> Int64 { quota / 20 }

  /// How much a compaction has to free to be worth the loss of history.
  private func usefulGain(used: Int64, quota: Int64, alarm: Alarm) -> Int64? {
    let excess = used - Self.alarmClearsBelow(quota) + 1
    let toClearAlarm: Int64? =
      switch alarm {
      case .none: nil
      case _ where excess > 0: excess
      case .own: diskShortfall > 0 ? diskShortfall : nil
      // The other member's quota and disk are unknown.
      case .other: max(used / 10, 1 << 20)
      }
    guard shortage(used: used, isUnderAlarm: false) != .none else { return toClearAlarm }
    // Before writes are refused, any gain is worth trying.
    if alarm == .none, reachedAt != nil, !isFirm { return 1 }
    return min(Self.portion(quota), toClearAlarm ?? .max)
  }

  /// Looks at the store now and then, after ``history`` was brought up to date.
  mutating func observe(used: Int64, alarm: Alarm = .none, isCompacting: Bool, now: Instant) {
    guard let quota = bytes, policy == .auto else { return }
    defer {
      usefulRevision = usefulGain(used: used, quota: quota, alarm: alarm)
        .flatMap(history.revision(freeing:))
    }
    // History that is too small to be compacted yet does not count.
    let historyBytes = history.bytes
    guard used - min(historyBytes, Self.portion(quota)) >= quota else {
      (reachedAt, fruitless, isFirm) = (nil, 0, false)
      return
    }
    if historyBytes == 0, !isCompacting { isFirm = true }
    if let reachedAt, !isCompacting {
      if now - reachedAt >= Self.patience { isFirm = true }
    } else {
      reachedAt = now
    }
  }

  /// A compaction is done and in the file.
  ///
  /// - Parameter kept: what it had to leave, or less.
  mutating func compacted(keeping kept: Int64) {
    measuredBuffer = nil
    keptBytes = kept
    guard let quota = bytes, reachedAt != nil else { return }
    fruitless = kept >= quota ? fruitless + 1 : 0
    if fruitless >= 2 { isFirm = true }
  }
}

/// Tells when space that nobody needs should go back to the file system: when at least half of the file has been
/// free for some time, so that less is copied than is won.
struct FreeSpace: Sendable {
  /// Members take turns of this length.
  static let turn: Duration = .seconds(60)
  static let bytesMin: Int64 = 64 << 20
  /// After a failure.
  private static let pause: Duration = .seconds(600)

  private var since: Instant?
  private var notBefore: Instant = .zero

  /// - Parameter position: of this member among all.
  mutating func isDue(fileBytes: Int64, usedBytes: Int64, position: Int, now: Instant) -> Bool {
    let free = fileBytes - usedBytes
    guard free >= Self.bytesMin, free >= usedBytes else {
      since = nil
      return false
    }
    let began = since ?? now
    since = began
    return now >= max(notBefore, began + Self.turn * (position + 1))
  }

  mutating func ended(succeeded: Bool, now: Instant) {
    since = nil
    if !succeeded { notBefore = now + Self.pause }
  }
}
