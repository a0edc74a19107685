import ApusActors
import ApusBase
import ApusBootstrap
import ApusCompatibility
import ApusConfiguration
import ApusObservability
import ApusPeerTransport
import ApusScheduling
import ApusStorage
import RaftActor
import StoreActor

/// Raft, its log and its peers.
extension MemberWiring {
  func makeRaft() -> RaftNode {
    var settings = RaftCore.Configuration(
      id: storage.member, electionTicks: configuration.electionTicks,
      preVote: configuration.preVote, announcesCommitLazily: true)
    settings.session = .random(in: 0...UInt64.max)
    settings.servesAsLearner = configuration.servesAsLearner
    storage.start.introduce(configuration, in: &settings)
    settings.maxApplyAheadBytes = Limits.applyAheadBytesMax
    let requestTicks = Int(
      configuration.requestTimeout.wholeNanoseconds
        / configuration.heartbeatInterval.wholeNanoseconds)
    settings.maxApplyAheadTicks = requestTicks
    let core = RaftCore(
      configuration: settings,
      hardState: storage.hardState, snapshot: storage.base, entries: storage.entries,
      applied: storage.applied, confState: storage.confState,
      generator: SeededGenerator(seed: storage.member ^ Instant.now.nanoseconds))
    return RaftNode(
      core: core,
      policy: .init(
        entriesBetween: configuration.snapshotCount,
        catchUpEntries: configuration.snapshotCatchupEntries,
        limitsCatchUp: configuration.limitsCatchUp,
        proposalTicksMax: requestTicks,
        isPortable: { $0.isPortable }),
      executor: loop)
  }

  func makeLogWriter(_ raft: RaftNode) -> LogWriter {
    LogWriter(
      log: storage.log.take(), segmentsKept: configuration.maxWALs,
      syncs: !configuration.unsafeNoFsync, syncDelay: configuration.unsafeSyncDelay,
      executor: logThread, host: MemberLogHost(self, raft.inbox))
  }

  func makePeers(_ host: MemberPeerHost, _ metrics: PeerMetrics) -> PeerTransport {
    var peers = PeerConfiguration(
      id: storage.member, clusterID: storage.cluster,
      advertisedURLs: configuration.advertisePeerURLs.map(\.description),
      listen: configuration.listenPeerURLs.map(\.listenAddress), dialing: security.dialing,
      snapshotDirectory: snapshotDirectory)
    peers.storeBytes = { [backend = storage.backend] in backend.sizeInUseBytes }
    peers.peerVersionMin = storage.membership.versions.peerVersionMin
    peers.electionTimeout = configuration.electionTimeout
    peers.frequentConnectionsMax = DescriptorLimit.leaseConnectionsMax
    let (security, loop) = (security, loop)
    peers.secureListeners = { security.peerListeners(loop: loop) }
    return PeerTransport(
      configuration: peers, host: host, metrics: metrics, log: log, loop: loop)
  }
}
