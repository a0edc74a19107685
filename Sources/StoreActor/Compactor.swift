public import ApusActors
public import ApusBase

/// When to compact by itself (`--auto-compaction-mode`, `--auto-compaction-retention`): a value
/// machine with etcd's schedule.
public struct CompactionSchedule: Sendable {
  public enum Policy: Equatable, Sendable {
    case off
    /// Keep about this much time of history.
    case periodic(retention: Duration)
    /// Keep this many revisions.
    case revisions(Int64)
  }

  private static let hour: Duration = .seconds(3600)
  private static let revisionInterval: Duration = .seconds(300)
  /// Between two compactions for want of space, and after one that failed.
  private static let roomInterval: Duration = .milliseconds(250)
  private static let roomRetry: Duration = .seconds(5)

  private let policy: Policy
  private var nextLook: Instant
  /// Revisions seen at past looks, oldest first.
  private var samples: [Int64] = []
  private var lastSuccess: Instant
  private var hasSucceeded = false
  private var lastRevision: Int64 = 0
  private var proposed: Int64?
  /// Whether that was for want of space: the schedule goes on as if there had been none.
  private var makesRoom = false
  private var nextRoom: Instant = .zero

  public init(policy: Policy, now: Instant) {
    self.policy = policy
    lastSuccess = now
    nextLook = now
    switch policy {
    case .off: nextLook = .never
    case .periodic: break
    case .revisions: nextLook = nextLook + Self.revisionInterval
    }
  }

  /// Between two looks at the revision.
  public var interval: Duration {
    switch policy {
    case .off: .seconds(Int64.max)
    case .periodic(let retention): max(.nanoseconds(1), min(retention, Self.hour) / 10)
    case .revisions: Self.revisionInterval
    }
  }

  /// - Parameter mayCompact: only the leader compacts; the others keep taking samples.
  /// - Returns: the revision to compact at. Nothing more happens before `finished` tells how it went.
  public mutating func tick(now: Instant, revision: Int64, mayCompact: Bool) -> Int64? {
    guard policy != .off, proposed == nil, now >= nextLook else { return nil }
    nextLook = nextLook + interval
    if nextLook <= now { nextLook = now + interval }
    switch policy {
    case .off: return nil
    case .revisions(let kept):
      let target = revision - kept
      if mayCompact, target > 0, target != lastRevision { proposed = target }
    case .periodic(let retention):
      if mayCompact, let oldest = samples.first, isDue(now, retention), oldest != lastRevision {
        proposed = oldest
      }
      // After the decision, as etcd does: what is compacted is at least the whole period old.
      samples.append(revision)
      let window = Int(clamping: retention.nanoseconds / interval.nanoseconds) + 1
      if samples.count > window { samples.removeFirst(samples.count - window) }
    }
    return proposed
  }

  /// What to compact at because space runs short: within the history that is to be kept, or, if none is, as
  /// little of it as will do.
  ///
  /// - Parameter useful: see ``StoreSpace/usefulRevision``.
  /// - Returns: the revision, as ``tick(now:revision:mayCompact:)`` does.
  public mutating func makeRoom(
    now: Instant, revision: Int64, compacted: Int64, shortage: StoreSpace.Shortage, useful: Int64?
  ) -> Int64? {
    guard shortage != .none, let useful, useful > compacted, proposed == nil, now >= nextRoom
    else { return nil }
    let target: Int64
    switch policy {
    case .off:
      target = shortage == .here ? revision : max(useful, revision - (revision - compacted) / 2)
    case .revisions(let kept): target = revision - kept
    case .periodic(let retention):
      guard samples.count > Int(clamping: retention.nanoseconds / interval.nanoseconds) else {
        return nil
      }
      target = samples[0]
    }
    guard target >= useful else { return nil }
    nextRoom = now + Self.roomInterval
    makesRoom = true
    proposed = target
    return target
  }

  private func isDue(_ now: Instant, _ retention: Duration) -> Bool {
    now - lastSuccess >= (hasSucceeded ? min(retention, Self.hour) : retention)
  }

  /// - Parameter succeeded: also if history was compacted further already. Otherwise the next look
  ///   tries again.
  public mutating func finished(now: Instant, succeeded: Bool) {
    guard let revision = proposed else { return }
    proposed = nil
    if makesRoom {
      makesRoom = false
      if !succeeded { nextRoom = now + Self.roomRetry }
      return
    }
    guard succeeded else { return }
    lastRevision = revision
    lastSuccess = now
    hasSucceeded = true
  }
}

public enum CompactorInput: Sendable {
  case tick(revision: Int64, isLeader: Bool, StoreSpace)
  /// The compaction that was asked for is in force, or was not needed.
  case finished(Bool)
}

/// The member around a ``Compactor``.
public protocol CompactorHost: Sendable {
  /// Puts a compaction into the log; what comes of it returns as ``CompactorInput/finished(_:)``.
  ///
  /// - Parameter shortage: what the store takes if that is the reason.
  func compact(_ revision: Int64, _ shortage: StoreSpace?)
}

/// The actor that decides when to compact the history. It runs on the store's thread, and
/// ``CompactionJob`` in ``KVStore`` does the work.
public actor Compactor: InboxActor {
  public nonisolated let executor: any ActorExecutor
  public nonisolated let inbox: Inbox<CompactorInput>
  private var schedule: CompactionSchedule
  private let host: any CompactorHost
  private let clock: @Sendable () -> Instant

  public init(
    schedule: CompactionSchedule, inbox: Inbox<CompactorInput> = makeInbox(),
    executor: any ActorExecutor, host: any CompactorHost,
    clock: @escaping @Sendable () -> Instant = { Instant.now }
  ) {
    self.schedule = schedule
    self.inbox = inbox
    self.executor = executor
    self.host = host
    self.clock = clock
  }

  /// For whoever has to know the inbox before there is a compactor.
  public static func makeInbox() -> Inbox<CompactorInput> {
    Inbox(name: "compactor")
  }

  public func handle(_ input: CompactorInput) {
    let now = clock()
    switch input {
    case .tick(let revision, let isLeader, let space):
      if let target = schedule.tick(now: now, revision: revision, mayCompact: isLeader) {
        host.compact(target, nil)
      } else if isLeader, !space.isCompacting,
        let target = schedule.makeRoom(
          now: now, revision: revision, compacted: space.compactRevision, shortage: space.shortage,
          useful: space.usefulRevision)
      {
        host.compact(target, space)
      }
    case .finished(let succeeded): schedule.finished(now: now, succeeded: succeeded)
    }
  }
}
