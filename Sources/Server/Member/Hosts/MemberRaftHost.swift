import ApusActors
import ApusAutopilot
import ApusBackup
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import RaftActor
import StoreActor
import Synchronization

/// Sees to what Raft decides: by the log, the peers, the store and the clients.
final class MemberRaftHost: RaftHost {
  /// After which followers hear of a commit that no entries have told them of.
  private static let announcementDelay: Duration = .milliseconds(2)

  private let raft: Inbox<RaftInput>
  private let logWriter: LogWriter
  private let syncTimer: SyncTimer
  private let timeline: RaftTimeline
  private let store: KVStore
  private let peers: PeerTransport
  private let protocols: SlowProtocols
  private let servers: ServerInboxes
  private let controller: Inbox<ControllerInput>
  private let supervisor: Inbox<SupervisorInput>
  private let backup: ArchiveFeed?
  private let snapshotDirectory: String
  private let metrics: MemberMetrics
  private let log: EtcdLogger
  private let events: EventRecorder
  private let fatal: FatalExit
  private let process: MemberProcessHost
  private let member: MemberID
  private let announcement: LoopTimer
  private let electionLines: Mutex<ElectionLines>

  init(
    _ wiring: MemberWiring, _ raft: Inbox<RaftInput>, _ logWriter: LogWriter, _ store: KVStore,
    _ peers: PeerTransport, _ protocols: SlowProtocols, _ events: EventRecorder
  ) {
    self.raft = raft
    self.events = events
    self.logWriter = logWriter
    syncTimer = wiring.syncTimer
    timeline = wiring.timeline
    self.store = store
    self.peers = peers
    self.protocols = protocols
    servers = wiring.servers
    controller = wiring.controllerInbox
    supervisor = wiring.supervisorInbox
    backup = wiring.backup?.feed
    snapshotDirectory = wiring.snapshotDirectory
    metrics = wiring.metrics
    log = wiring.log.named("raft")
    fatal = wiring.fatal
    process = wiring.process
    member = wiring.storage.member
    announcement = LoopTimer(loop: wiring.loop) { raft.send(.announcementDue) }
    electionLines = Mutex(ElectionLines(member: wiring.storage.member))
  }

  func persist(_ batch: LogBatch) {
    if batch.snapshot != nil, let index = batch.releaseThrough {
      log.info("saved snapshot", ("snapshot-index", index))
    }
    if batch.mustSync { syncTimer.asked(batch.sequence) }
    timeline.appended(batch.entries, sequence: batch.sequence)
    // Raft holds committed entries back from a store that lags, which is no wait for the quorum.
    if let commit = batch.hardState?.commit { timeline.committed(through: commit) }
    logWriter.inbox.send(batch)
  }

  func send(_ messages: [Message]) { peers.submit(.send(messages)) }

  func apply(_ entries: [Entry], synced: LogIndex) {
    if let index = entries.last?.index { timeline.committed(through: index) }
    if let term = entries.last?.term { events.committed(in: term) }
    store.inbox.send(.apply(entries, synced: synced))
  }

  func confirmReads(_ reads: [RaftCore.ReadState]) {
    servers.send(.reads(protocols.learner?.assumeIsolated { $0.takeOwn(of: reads) } ?? reads))
  }

  func softStateChanged(_ state: RaftCore.SoftState) {
    for line in electionLines.withLock({ $0.lines(for: state) }) { log.info(line) }
    if state.leader != 0 { protocols.peerGuard.assumeIsolated { $0.foundLeader() } }
    store.inbox.send(.role(state))
    servers.send(.softState(state))
    controller.send(.statusChanged)
    supervisor.send(.softState(state))
    backup?.inbox.send(.step(.leader(state.leader)))
  }

  func noted(_ notes: [ElectionNote]) { events.noted(notes) }

  func proposalsDropped(_ ids: [UInt64], _ reason: RaftCore.DropReason) {
    servers.send(.proposalsDropped(ids, reason))
  }

  func proposalsReturned(_ ids: [UInt64]) { servers.send(.proposalsReturned(ids)) }

  func proposalsResumed(id: UInt64) { servers.send(.proposalsResumed(id: id)) }

  func readEntries(_ request: EntryRequest) {
    events.mayLag(request.member)
    logWriter.read(request)
  }

  func makeSnapshot(for member: MemberID) {
    events.mayLag(member)
    store.inbox.send(.makeSnapshot(for: member))
  }

  func installSnapshot(_ snapshot: Snapshot) {
    metrics.server.snapshotApplyInProgress.set(true)
    let path = MemberDirectory.receivedSnapshot(snapshot.metadata.index, in: snapshotDirectory)
    store.inbox.send(.install(snapshot, path: path))
  }

  func replaceLeader() { _ = protocols.autopilot.assumeIsolated { $0.replaceLeader() } }

  func prepareHandover() {
    store.inbox.send(.prepareHandover { [raft] in raft.send(.handoverPrepared) })
  }

  func announceLater() { announcement.schedule(after: Self.announcementDelay) }

  func fail(_ failure: RaftFailure) -> Never {
    switch failure {
    case .lostEntry(let index, _):
      process.retire(Retirement(member: member, lostEntry: index))
      fatal.end("\(failure)")
    case .replacedEntry(_, let leader):
      log.error("\(failure)")
      fatal.end(protocols.peerGuard.assumeIsolated { $0.recordContradiction(by: leader) })
    }
  }
}
