import ApusActors
import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusObservability
import ApusPeerTransport
import RaftActor
import StoreActor
import Synchronization

/// The actors of a member that runs. Inboxes refer to their actors weakly; here they are held.
final class RunningMember: SupervisedMember {
  private let id: MemberID
  private let raft: RaftNode
  private let logWriter: LogWriter
  private let store: KVStore
  private let peers: PeerTransport
  private let compactor: Compactor
  private let others: [any Actor]
  private let supervisor = Mutex<MemberSupervisor?>(nil)
  private let servers: ServerInboxes
  private let controller: Inbox<ControllerInput>
  private let protocols: SlowProtocols
  private let quota: Inbox<QuotaInput>
  let wayBack: WayBackKeeper
  private let loop: EventLoop
  private let metrics: MemberMetrics
  private let log: EtcdLogger
  private let events: EventRecorder
  private let heartbeatInterval: Duration
  private let heap: HeapTrimmer
  private let initialCluster: InitialClusterMonitor?
  private let alarms: AlarmLog
  private let endedBy = Atomic<Int32>(0)

  init(
    _ wiring: MemberWiring, _ raft: RaftNode, _ logWriter: LogWriter, _ store: KVStore,
    _ peers: PeerTransport, _ compactor: Compactor, _ protocols: SlowProtocols,
    _ wayBack: WayBackKeeper, _ events: EventRecorder, others: [any Actor]
  ) {
    id = wiring.storage.member
    self.raft = raft
    self.events = events
    self.logWriter = logWriter
    self.store = store
    self.peers = peers
    self.compactor = compactor
    self.others = others
    servers = wiring.servers
    controller = wiring.controllerInbox
    self.protocols = protocols
    quota = wiring.quotaInbox
    self.wayBack = wayBack
    loop = wiring.loop
    metrics = wiring.metrics
    log = wiring.log
    heartbeatInterval = wiring.configuration.heartbeatInterval
    heap = HeapTrimmer(executor: wiring.exportThread)
    alarms = AlarmLog(commitAtStart: wiring.storage.hardState.commit, log: log)
    initialCluster = InitialClusterMonitor(
      wiring.storage, wiring.configuration, metrics: metrics.setup, log: log)
  }

  /// The signal that stopped the member, or 0 if it was removed from the cluster.
  var signal: Int32 { endedBy.load(ordering: .relaxed) }

  func startSupervisor(_ wiring: MemberWiring) {
    let supervisor = MemberSupervisor(
      tickInterval: heartbeatInterval, inbox: wiring.supervisorInbox, executor: loop,
      member: self, rejoins: wiring.process.rejoins, log: log)
    self.supervisor.withLock { $0 = supervisor }
    supervisor.start()
  }

  // MARK: - Time

  func tick(_ count: Int) {
    raft.inbox.send(.tick)
    servers.send(.tick)
    controller.send(.tick)
    tickStore(count)
    if count % ticks(in: WayBackKeeper.period) == 0 { wayBack.inbox.send(.tick) }
    if count % ticks(in: DescriptorMonitor.period) == 0 {
      DescriptorMonitor.check(log)
    }
    if count % ticks(in: HeapTrimmer.period) == 0 { heap.look() }
    if count % ticks(in: RecentMetrics.period) == 0 { metrics.recent.sample() }
  }

  private func ticks(in period: Duration) -> Int {
    max(1, Int(saturating: period / heartbeatInterval))
  }

  private func tickStore(_ count: Int) {
    let status = store.status
    initialCluster?.tick(status)
    alarms.tick(status)
    events.tick(status)
    metrics.setup.isAuthEnabled.set(status.auth.isEnabled)
    store.inbox.send(.tick)
    compactor.inbox.send(
      .tick(revision: status.revision, isLeader: raft.status.role == .leader, status.space))
    if count % 10 == 0 { quota.send(.space(status.space)) }
  }

  func heartbeatsLate(by excess: Duration) {
    let followers = raft.status.peers.filter { $0.id != id }
    guard !followers.isEmpty else { return }
    metrics.server.heartbeatSendFailures.increment(by: UInt64(followers.count))
    log.warn(
      "leader failed to send out heartbeat on time; took too long, leader is overloaded "
        + "likely from slow disk",
      ("to", followers.map(\.id.hex)), ("heartbeat-interval", heartbeatInterval),
      ("expected-duration", heartbeatInterval * 2),
      ("exceeded-duration", excess))
  }

  // MARK: - The end

  func transferLeadership() -> Bool { protocols.autopilot.assumeIsolated { $0.replaceLeader() } }

  func stopServing() {
    protocols.cancel()
    servers.send(.shutdown)
  }

  func end(signal: Int32) {
    endedBy.store(signal, ordering: .relaxed)
    store.inbox.send(.flush)
    peers.submit(.stop)
    // Raft no longer hears of the last sync, but the store's last commit waits for it.
    let commit = raft.status.commit
    logWriter.close(commit: commit) { [store] in store.inbox.send(.apply([], synced: commit)) }
    loop.stop()
  }
}
