import ApusActors
import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusCompatibility
import ApusConfiguration
import ApusDataDirectory
import ApusDiagnosis
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import ApusStorage
import EtcdAPI
import RaftActor
import StoreActor

/// Gives the ``SlowProtocols`` their access to Raft, the store and the process.
final class MemberProtocolHost: IntegrityHost {
  let configuration: MemberConfiguration
  let owner: WALMetadata
  let metrics: DamageMetrics
  /// Its thread may block on files.
  let files: LoopRuntime
  private let raftNode: RaftNode
  private let keyValueStore: KVStore
  private let backend: Backend
  private let servers: ServerInboxes
  private let controller: Inbox<ControllerInput>
  private let process: MemberProcessHost
  private let peers: PeerTransport
  private let peerMetrics: PeerMetrics
  private let syncTimer: SyncTimer
  private let loop: EventLoop
  private let log: EtcdLogger
  private let events: EventRecorder

  init(
    _ wiring: MemberWiring, _ raft: RaftNode, _ store: KVStore, _ peers: PeerTransport,
    _ peerMetrics: PeerMetrics, _ events: EventRecorder
  ) {
    self.peers = peers
    self.events = events
    self.peerMetrics = peerMetrics
    syncTimer = wiring.syncTimer
    loop = wiring.loop
    configuration = wiring.configuration
    owner = WALMetadata(nodeID: wiring.storage.member, clusterID: wiring.storage.cluster)
    metrics = wiring.metrics.damage
    log = wiring.log
    files = LoopRuntime(
      loop: wiring.loop, thread: wiring.exportThread, dialing: wiring.security.dialing, log: log)
    raftNode = raft
    keyValueStore = store
    backend = wiring.storage.backend
    servers = wiring.servers
    controller = wiring.controllerInbox
    process = wiring.process
  }

  var raft: RaftCore.Status { raftNode.status }
  var store: any AppliedState { keyValueStore.status }

  func send(_ input: RaftInput) { raftNode.inbox.send(input) }

  func hash(at revision: Int64, linearizable: Bool) async -> MemberHash? {
    await withUnsafeContinuation { task in
      servers.send(
        .read(.hashKV(revision: revision, isComputed: true), linearizable: linearizable) {
          task.resume(returning: MemberHash($0))
        })
    }
  }

  func digest(at index: LogIndex) -> UInt32? {
    keyValueStore.digests.digest(at: index, keyValueStore.status)
  }

  func stop(for damage: Damage) -> Never { FatalExit(log: log).end(damage) }
}

extension MemberProtocolHost: PeerGuardHost {
  func save(_ contradiction: Contradiction) {
    do { try configuration.directory.contradiction.write(contradiction) } catch {
      log.warn("cannot record that the histories differ", ("error", "\(error)"))
    }
  }

  func keepStore(through index: LogIndex, before snapshot: LogIndex) async throws {
    // The newest entries reach the store's file with its next commit.
    let deadline = files.now + configuration.requestTimeout
    while backend.progress.consistentIndex < index, files.now < deadline {
      try await files.sleep(for: configuration.heartbeatInterval)
    }
    await files.executor.perform { [self] in
      let reason = "the leader's snapshot cannot be compared with this member's store"
      do {
        let path = try KeptFiles(configuration.directory).keepSnapshot(
          of: backend, before: snapshot)
        log.info("\(reason), so a copy of the store was kept", ("path", path))
      } catch {
        log.warn("\(reason), and replaces it without a copy", ("error", "\(error)"))
      }
    }
  }

  func rejoinOrExit(_ cause: RejoinCause) -> Never {
    process.rejoin(cause)
    exit(cause.reason)
  }

  func exit(_ reason: String) -> Never { FatalExit(log: log).end(reason) }
}

extension MemberProtocolHost: CorruptionHost {
  var compactionHashes: [KeyValueHash] { keyValueStore.status.compactionHashes }
  var dispute: Dispute? { keyValueStore.status.dispute }
  var hasKeys: Bool { keyValueStore.status.keyCount > 0 }
  var alarmed: [MemberID] {
    keyValueStore.status.alarms.filter { $0.kind == .corrupt }.map(\.member)
  }

  func raiseAlarm(for suspect: MemberID) {
    guard !alarmed.contains(suspect) else { return }
    var request = ProtobufWriter()
    request.field(1, UInt64(Etcdserverpb_AlarmRequest.AlarmAction.activate.rawValue))
    request.field(2, suspect)
    request.field(3, UInt64(Etcdserverpb_AlarmType.corrupt.rawValue))
    servers.send(.propose(.alarm, request.bytes) { _ in })
  }
}

extension MemberProtocolHost: DelayMeter {
  var processorTime: Duration { loop.processorTime }

  func takeSyncTime() -> Duration? { syncTimer.take() }

  func roundTrip(to member: MemberID) -> Duration? { peerMetrics.roundTrip(to: member) }
}

extension MemberProtocolHost: AutopilotHost {
  var observation: Observation {
    let stored = keyValueStore.status
    return Observation(
      raft, cluster: owner.clusterID, stored.membership,
      applied: (stored.applied, stored.appliedTerm))
  }

  var isDamaged: Bool { metrics.isDamaged.value != 0 || metrics.isWALDamaged.value != 0 }
  var lacksDiskSpace: Bool { keyValueStore.status.lacksDiskSpace }

  var isStoreStalled: Bool {
    let store = keyValueStore.status
    return store.isWriteBufferFull
      && configuration.heartbeatInterval * store.commitWaitTicks >= configuration.requestTimeout
  }

  func measureFreeBytes() async -> Int64? {
    let paths = [configuration.directory.wal, configuration.directory.store]
    return await files.executor.perform { paths.compactMap { Directory.freeBytes(at: $0) }.min() }
  }

  func announceMove(to successor: MemberID, cause: String) {
    events.record(.campaign, about: successor) { "moves the leadership to \($0) (\(cause))" }
  }

  func propose(_ change: MembershipChange, checkedAt index: LogIndex) {
    servers.send(.changeMembership(change.confChange, checkedAt: index))
  }
}

extension MemberProtocolHost: PublisherHost {
  var ownVersion: ReportedVersion {
    configuration.wayBack.target.reportedVersion(in: store.membership.versions)
  }

  func propose(_ announcement: EncodedAnnouncement) async -> Bool {
    await withUnsafeContinuation { task in
      let done: @Sendable (StoreReply.Outcome) -> Void = { task.resume(returning: $0.isMessage) }
      let (kind, payload) = (announcement.kind, announcement.payload)
      guard let legacy = announcement.legacy else {
        return servers.send(.propose(kind, payload, done))
      }
      servers.send(.proposeWithLegacy(kind, payload, legacy, done))
    }
  }

  func published() {
    raftNode.inbox.send(.published)
    controller.send(.published)
  }

  func excludeOlderPeers(_ isOn: Bool) { peers.submit(.excludeOlderPeers(isOn)) }
}
