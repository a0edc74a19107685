import ApusActors
import ApusBackup
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusCompatibility
import ApusConfiguration
import ApusDiagnosis
import ApusObservability
import ApusPeerTransport
import ApusStorage
import EtcdAPI
import Glibc
import RaftActor
import StoreActor
import Synchronization

/// Passes what comes of the store's inputs to clients, Raft and whoever else it concerns.
final class MemberStoreHost: StoreHost {
  private let servers: ServerInboxes
  private let raft: Inbox<RaftInput>
  private let peers: PeerTransport
  private let peerMetrics: PeerMetrics
  private let controller: Inbox<ControllerInput>
  private let supervisor: Inbox<SupervisorInput>
  private let quota: Inbox<QuotaInput>
  private let shortage: Inbox<DiskShortage>
  private let wayBack: Inbox<WayBackInput>
  private let backup: ArchiveFeed?
  private let joining: JoiningPeers
  private let loop: EventLoop
  private let compactionPause: LoopTimer
  private let measures: StoreMeasures
  private let log: EtcdLogger
  private let events: EventRecorder
  private let fatal: FatalExit
  private let storedIndex: Atomic<LogIndex>
  private let snapshotDirectory: String
  /// Nobody waits for what the store proposes, so its ids carry the member's bits inverted (``LeaseAudit``).
  /// They do carry the time, because the backup tells clusters apart by their requests (`EntryMark`).
  private let ids: Mutex<RequestIDGenerator>
  private let leaseAudit: LeaseAudit?

  init(
    _ wiring: MemberWiring, _ raft: Inbox<RaftInput>, _ peers: PeerTransport,
    _ peerMetrics: PeerMetrics, _ events: EventRecorder
  ) {
    self.raft = raft
    self.events = events
    self.peers = peers
    self.peerMetrics = peerMetrics
    servers = wiring.servers
    controller = wiring.controllerInbox
    supervisor = wiring.supervisorInbox
    quota = wiring.quotaInbox
    shortage = wiring.shortageInbox
    wayBack = wiring.wayBackInbox
    backup = wiring.backup?.feed
    joining = wiring.storage.start.peers
    loop = wiring.loop
    let store = wiring.storeInbox
    compactionPause = LoopTimer(loop: loop) { store.send(.compactionPauseEnded) }
    measures = StoreMeasures(wiring)
    log = wiring.log
    fatal = wiring.fatal
    storedIndex = Atomic(wiring.storage.applied)
    snapshotDirectory = wiring.snapshotDirectory
    leaseAudit = wiring.audit.map { LeaseAudit($0, member: wiring.storage.member) }
    ids = Mutex(RequestIDGenerator(member: ~wiring.storage.member, startedAt: WallClock.now))
  }

  // MARK: - Clients

  func reply(_ replies: StoreReplies) { servers.send(.replies(replies)) }

  func deliver(_ deliveries: [WatchDelivery]) { servers.send(.watch(deliveries)) }

  func send(_ answer: AnswerPieces) { servers.send(.pieces(answer)) }

  func deferred(_ id: UInt64) { servers.send(.deferred(id: id)) }

  func exported(_ id: UInt64, _ result: Result<SnapshotSource, BackendError>) {
    if id == KVStore.backupExport {
      wayBack.send(.secondStore)
      backup?.inbox.send(.pinned(result))
    } else {
      servers.send(.exported(id: id, result))
    }
  }

  // MARK: - Raft

  func applied(_ index: LogIndex) { raft.send(.applied(index)) }

  func applied(_ entries: [Entry], revision: Int64, began: Instant) {
    backup?.applied(entries, revision: revision, began: began)
  }

  func configurationApplied(_ change: ConfChange, _ index: LogIndex) {
    raft.send(.configurationApplied(change, index: index))
  }

  func stored(_ index: LogIndex) {
    storedIndex.store(index, ordering: .relaxed)
    raft.send(.stored(index))
  }

  func snapshotMade(_ member: MemberID, _ made: (snapshot: Snapshot, body: any SnapshotBody)?) {
    if let made { peers.submit(.snapshotBody(to: member, made.body)) }
    raft.send(.snapshotMade(for: member, made?.snapshot))
  }

  func snapshotInstalled(_ index: LogIndex) {
    measures.snapshotInstalled()
    log.info("applySnapshot: opened snapshot backend")
    log.info("applied snapshot", ("snapshot-index", index))
    events.record(.snapshot) { _ in "has installed the leader's snapshot at entry \(index)" }
    backup?.installed(index)
    raft.send(.snapshotInstalled(index))
  }

  func proposeAsLeader(
    _ term: Term, _ caller: AuthCaller, _ requests: [(InternalRequestEnvelope.Kind, Bytes)]
  ) {
    let payloads = requests.map { kind, payload in
      InternalRequestEnvelope.wrap(
        kind, payload: payload, requestID: ids.withLock { $0.next() },
        username: caller.name.bytes, authRevision: caller.revision)
    }
    raft.send(.proposeAsLeader(term, payloads: payloads))
  }

  // MARK: - The member

  func raiseNoSpace(_ alarmIsRaised: Bool) {
    quota.send(.exceeded(alarmIsRaised: alarmIsRaised))
  }

  func diskFull(_ alarmIsRaised: Bool, _ reason: String) {
    if !alarmIsRaised { shortage.send(.store(reason: reason)) }
  }

  func membershipChanged(_ membership: Membership) {
    events.learnNames(membership)
    peers.submit(
      .members(
        joining.peers(of: membership), removed: membership.removed, abandoned: membership.abandoned)
    )
    peers.submit(.peerVersionMin(membership.versions.peerVersionMin))
    controller.send(.membership(membership))
    peerMetrics.update(members: membership.members.map(\.id))
    measures.clusterVersion(membership.versions.version)
    if membership.removed.contains(joining.local) { supervisor.send(.removalApplied) }
  }

  /// A client may turn to any member as soon as it has its response. So followers do not wait for
  /// further entries to learn of the commit, and servers do not keep their copy of the status.
  func statusChanged() {
    raft.send(.announceCommit)
    servers.send(.wake)
    controller.send(.statusChanged)
  }

  func pauseCompaction(for time: Duration) {
    loop.execute { [self] in compactionPause.schedule(after: max(time, .milliseconds(1))) }
  }

  func failed(_ reason: String) -> Never { fatal.end(reason) }

  // MARK: - Measures

  func compactionFinished(_ compaction: FinishedCompaction) { measures.finished(compaction) }

  func measured(_ measure: StoreMeasure) {
    if case .defragmentationBegan = measure {
      wayBack.send(.secondStore)
      let stored = storedIndex.load(ordering: .relaxed)
      ReceivedStore.removeOvertaken(in: snapshotDirectory, stored: stored)
    }
    if case .defragmentationLacksSpace(let bytes) = measure {
      wayBack.send(.spaceWanted(bytes: bytes))
    }
    if case .leaseEnded(let end) = measure { leaseAudit?.log(end) }
    measures.add(measure)
  }

  func applyTook(
    _ kind: InternalRequestEnvelope.Kind, _ succeeded: Bool, _ took: Duration
  ) {
    measures.applyTimes.observe(kind, succeeded: succeeded, took: took)
  }

  func rangeTook(_ succeeded: Bool, _ took: Duration) {
    (succeeded ? measures.ranges : measures.failedRanges).observe(took.inSeconds)
  }
}
