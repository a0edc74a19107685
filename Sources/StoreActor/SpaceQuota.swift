import ApusBase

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
  /// Everything up to here is compacted.
  public var compactRevision: Int64
  /// What that removes is not all gone from the file.
  public var isCompacting: Bool
  /// This member has told that its space is used up.
  public var alarmIsRaised: Bool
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
/// Under ``SpacePolicy/auto`` a store that reaches its quota may grow beyond it while a compaction can win
/// room, up to a ceiling. The quota is firm once two in a row had to leave too much, or once none has come for
/// ``patience``: history is to be kept, or who leads does not compact.
struct SpaceQuota: Sendable {
  static let patience: Duration = .seconds(5)
  private static let slackBytesMin: Int64 = 64 << 20

  let policy: SpacePolicy
  let bytes: Int64?
  /// What the last compaction had to leave.
  private(set) var keptBytes: Int64 = 0
  /// The last buffer of a compaction whose gain can be told once that is in the file.
  var measuredBuffer: UInt64?
  var diskHasRoom = true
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

  /// Looks at the store now and then.
  mutating func observe(used: Int64, isCompacting: Bool, now: Instant) {
    guard let quota = bytes, used >= quota else {
      (reachedAt, fruitless, isFirm) = (nil, 0, false)
      return
    }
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
