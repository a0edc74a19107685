import ApusActors
import ApusBase
import ApusBootstrap
import ApusObservability
import RaftActor
import StoreActor

/// The disk has no room for the log: soon, or for so many bytes that wait already.
struct LogShortage: Sendable {
  var waitingBytes: Int
  var reason: String
}

/// The actor that acts when the log's disk has no room: the leader raises the NOSPACE alarm while there
/// still is some, for its disk speaks for the cluster; what waits already is tried again and again.
actor LogSpaceMonitor: InboxActor {
  private static let retryInterval: Duration = .milliseconds(200)
  /// Between two lines in the log.
  private static let warningInterval: Duration = .seconds(10)

  nonisolated let executor: any ActorExecutor
  nonisolated let inbox: Inbox<LogShortage>
  private let member: MemberID
  private let raft: RaftNode
  private let store: KVStore
  private let quota: Inbox<QuotaInput>
  private let autopilot: Inbox<AutopilotInput>
  private let log: EtcdLogger
  private let retry: LoopTimer
  private var warnedAt: ContinuousClock.Instant?

  init(_ wiring: MemberWiring, _ raft: RaftNode, _ store: KVStore, _ logWriter: LogWriter) {
    executor = wiring.loop
    inbox = wiring.logShortageInbox
    member = wiring.storage.member
    self.raft = raft
    self.store = store
    quota = wiring.quotaInbox
    autopilot = wiring.autopilotInbox
    log = wiring.log
    retry = LoopTimer(loop: wiring.loop) { logWriter.retry() }
  }

  func handle(_ shortage: LogShortage) {
    autopilot.send(.walLacksSpace)
    if shortage.waitingBytes > 0, !retry.isArmed {
      retry.schedule(after: Self.retryInterval)
    }
    if raft.status.leader == member, !store.status.alarms.hasNoSpace(of: member) {
      quota.send(.diskFull(alarmIsRaised: false, reason: shortage.reason))
    }
    let now = ContinuousClock.now
    if let warnedAt, now < warnedAt + Self.warningInterval { return }
    warnedAt = now
    log.warn(
      "WAL disk is full; writes are buffered in memory until space is available",
      ("waiting-bytes", shortage.waitingBytes), ("error", shortage.reason))
  }
}
