import ApusActors
import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusObservability
import ApusPeerTransport
import RaftActor
import StoreActor

enum DiskShortage: Sendable {
  /// The WAL's disk is full and `waitingBytes` are buffered, or it is nearly full if that is 0.
  case wal(waitingBytes: Int, reason: String)
  case store(reason: String)
}

/// Handles a full disk. It retries the WAL's buffered writes periodically. The whole cluster depends
/// on a leader's disk, so a leader hands over, or else raises NOSPACE while it has space to do so.
actor FullDiskMonitor: InboxActor {
  private static let retryInterval: Duration = .milliseconds(200)
  /// The minimum interval between warnings in the server log.
  private static let warningInterval: Duration = .seconds(10)

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox: Inbox<DiskShortage>
  private let member: MemberID
  private let raft: RaftNode
  private let store: KVStore
  private let quota: Inbox<QuotaInput>
  private let wayBack: Inbox<WayBackInput>
  private let autopilot: AutopilotRunner
  private let log: EtcdLogger
  private let retry: LoopTimer
  private var warnedAt: ContinuousClock.Instant?
  private var isEscaping = false

  init(
    _ wiring: MemberWiring, _ raft: RaftNode, _ store: KVStore, _ logWriter: LogWriter,
    _ autopilot: AutopilotRunner
  ) {
    executor = wiring.loop
    inbox = wiring.shortageInbox
    member = wiring.storage.member
    self.raft = raft
    self.store = store
    quota = wiring.quotaInbox
    wayBack = wiring.wayBackInbox
    self.autopilot = autopilot
    log = wiring.log
    retry = LoopTimer(loop: wiring.loop) { logWriter.retry() }
  }

  func handle(_ shortage: DiskShortage) {
    autopilot.assumeIsolated { $0.writeLacksSpace() }
    wayBack.send(.diskFull)
    switch shortage {
    case .store(let reason): protectCluster(reason)
    case .wal(let waitingBytes, let reason):
      if waitingBytes > 0, !retry.isArmed { retry.schedule(after: Self.retryInterval) }
      protectCluster(reason)
      warn(waitingBytes: waitingBytes, reason)
    }
  }

  private func protectCluster(_ reason: String) {
    guard !isEscaping, raft.status.leader == member, !store.status.alarms.hasNoSpace(of: member)
    else { return }
    isEscaping = true
    autopilot.runtime.spawn { try await self.handOverOrRaiseAlarm(reason) }
  }

  private func handOverOrRaiseAlarm(_ reason: String) async throws {
    defer { isEscaping = false }
    if try await !autopilot.escapeFullDisk() {
      quota.send(.diskFull(alarmIsRaised: false, reason: reason))
    }
    // Every write reports the shortage again.
    try await autopilot.runtime.sleep(for: Self.retryInterval)
  }

  private func warn(waitingBytes: Int, _ reason: String) {
    let now = ContinuousClock.now
    if let warnedAt, now < warnedAt + Self.warningInterval { return }
    warnedAt = now
    log.warn(
      "WAL disk is full; writes are buffered in memory until space is available",
      ("waiting-bytes", waitingBytes), ("error", reason))
  }
}
