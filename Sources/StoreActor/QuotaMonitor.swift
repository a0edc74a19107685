public import ApusActors
public import ApusBase
import EtcdAPI

/// What the quota monitor hears.
public enum QuotaInput: Sendable {
  /// A request did not fit, here or when it was applied. With the state of this member's alarm then,
  /// which operators may clear at any time.
  case exceeded(alarmIsRaised: Bool)
  /// The disk has no room for what was applied.
  case diskFull(alarmIsRaised: Bool, reason: String)
  /// The alarm's proposal was applied (true) or failed.
  case settled(Bool)
  /// Now and then.
  case space(StoreSpace)
}

/// The member around a ``QuotaMonitor``. Called on the STORE thread.
public protocol QuotaHost: Sendable {
  /// Puts an encoded AlarmRequest into the log. ``QuotaInput/settled(_:)`` tells whether it was applied.
  func propose(alarm request: Bytes)
  /// Everybody who was refused can be told now.
  func alarmSettled()
  func warn(_ message: String, usedBytes: Int64, quotaBytes: Int64)
}

/// The actor that watches this member's share of disk space: raises the NOSPACE alarm once, however
/// many requests run into the quota, and warns before it comes to that. Under ``SpacePolicy/auto`` it also
/// clears the alarm, and those of former members, when there is room again.
///
/// It runs on the store's thread. ``SpaceKeeper`` measures the space, and ``SpaceGate`` refuses writes.
public actor QuotaMonitor: InboxActor {
  public nonisolated let executor: any ActorExecutor
  public nonisolated let inbox: Inbox<QuotaInput>
  private let member: MemberID
  private let quota: Int64?
  private let host: any QuotaHost
  private var size: Int64 = 0
  private var isProposing = false
  private var hasWarned = false

  public init(
    member: MemberID, quota: Int64?, inbox: Inbox<QuotaInput>, executor: any ActorExecutor,
    host: any QuotaHost
  ) {
    self.inbox = inbox
    self.member = member
    self.quota = quota
    self.executor = executor
    self.host = host
  }

  public func handle(_ input: QuotaInput) {
    switch input {
    case .exceeded(let alarmIsRaised):
      guard !alarmIsRaised else { return host.alarmSettled() }
      raise("message exceeded backend quota; raising alarm")
    case .diskFull(let alarmIsRaised, let reason):
      guard !alarmIsRaised else { return host.alarmSettled() }
      raise(
        "the store's disk is full; raising alarm NOSPACE. Acknowledged writes are safe in the "
          + "WAL, and reads are still served. Free disk space, then run alarm disarm: \(reason)")
    case .settled:
      isProposing = false
      host.alarmSettled()
    case .space(let space):
      size = space.usedBytes
      warnEarly(space)
      let owner = space.alarmIsRaised ? member : space.orphanedAlarm
      if let owner, space.hasRoomAgain { clear(of: owner) }
    }
  }

  private func raise(_ message: String) {
    guard !isProposing else { return }
    host.warn(message, usedBytes: size, quotaBytes: quota ?? 0)
    propose(.activate, for: member)
  }

  private func clear(of owner: MemberID) {
    guard !isProposing else { return }
    host.warn(
      "space is available again; clearing alarm NOSPACE", usedBytes: size, quotaBytes: quota ?? 0)
    propose(.deactivate, for: owner)
  }

  private func propose(_ action: Etcdserverpb_AlarmRequest.AlarmAction, for owner: MemberID) {
    isProposing = true
    var request = ProtobufWriter()
    request.field(1, UInt64(action.rawValue))
    request.field(2, owner)
    request.field(3, UInt64(Etcdserverpb_AlarmType.nospace.rawValue))
    host.propose(alarm: request.bytes)
  }

  /// Once when nine tenths are used, and again only after it has fallen below eight. History that goes by
  /// itself is no reason.
  private func warnEarly(_ space: StoreSpace) {
    guard let quota, quota > 0 else { return }
    let size = space.policy == .auto ? space.keptBytes : space.usedBytes
    if size >= quota / 10 * 9 {
      if !hasWarned {
        host.warn(
          "90% of the backend quota is used; \(space.policy.advice)", usedBytes: size,
          quotaBytes: quota)
      }
      hasWarned = true
    } else if size < quota / 10 * 8 {
      hasWarned = false
    }
  }
}

extension SpacePolicy {
  fileprivate var advice: String {
    switch self {
    case .manual: "compact and defragment"
    case .auto: "no more history can be compacted: delete keys, or raise the quota"
    }
  }
}

extension StoreSpace {
  fileprivate var hasRoomAgain: Bool {
    policy == .auto && diskHasRoom
      && usedBytes < SpaceQuota.alarmClearsBelow(quotaBytes ?? .max)
  }
}
