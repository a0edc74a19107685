import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import EtcdAPI
import RaftActor
import StoreActor

/// Makes a member's actors and joins them: by their inboxes, and by a host for each module that knows nothing
/// of the others (`Sources/Server/Member/Hosts`).
struct MemberWiring {
  let configuration: MemberConfiguration
  let storage: MemberStorage
  let snapshotDirectory: String
  let loop: EventLoop
  /// Serve clients in place of `loop`, as ``ClientThreads`` says.
  let clientLoops: [EventLoop]
  let logThread: ThreadExecutor
  let storeThread: ThreadExecutor
  let backendThread: ThreadExecutor
  let exportThread: ThreadExecutor
  let jsonThread: ThreadExecutor
  let metricsThread: ThreadExecutor
  let log: EtcdLogger
  let metrics: MemberMetrics
  let security: MemberSecurity
  let fatal: FatalExit
  let auth: ServerAuth
  let authPlan: AuthPlan?
  /// Nil without `--backup-to`.
  let backup: MemberBackup?

  // Inboxes exist before the actors behind them, which refer to each other.
  let servers: ServerInboxes
  let storeInbox = KVStore.makeInbox()
  let quotaInbox = Inbox<QuotaInput>(name: "quota")
  let controllerInbox = Inbox<ControllerInput>(name: "controller")
  let servicesInbox = Inbox<PeerServiceInput>(name: "peer services")
  let supervisorInbox = Inbox<SupervisorInput>(name: "supervisor")
  let corruptionInbox = Inbox<CorruptionInput>(name: "corruption")
  let damageInbox = Inbox<DamageInput>(name: "damage")
  let historyInbox = Inbox<HistoryMonitor.Input>(name: "history")
  let logShortageInbox = Inbox<LogShortage>(name: "log space")
  let autopilotInbox = Inbox<AutopilotInput>(name: "autopilot")

  var process: MemberProcessHost { MemberProcessHost(configuration: configuration, log: log) }

  /// Creates and starts all actors. From then on the member is driven by events.
  func start() throws -> RunningMember {
    let raft = makeRaft()
    let logWriter = makeLogWriter(raft)
    let secondLife = SecondLifeGuard(storage, raft.inbox, process: process)
    let rivals = RivalClusterGuard(
      storage, configuration, metrics: metrics.damage, process: process)
    let peerMetrics = PeerMetrics(
      local: storage.member, network: metrics.network, disk: metrics.disk)
    let history = HistoryMonitor(
      HistoryGuard(committed: storage.committed, electionTicks: configuration.electionTicks),
      inbox: historyInbox, loop: loop)
    let peers = makePeers(
      MemberPeerHost(self, raft.inbox, secondLife, rivals, history), peerMetrics)
    secondLife?.start(asking: peers)
    let backendWriter = makeBackendWriter()
    let store = makeStore(backendWriter, MemberStoreHost(self, raft.inbox, peers, peerMetrics))
    rivals?.start(store, peers)
    let integrity = MemberIntegrityHost(self, raft, store, peers)
    historyInbox.send(.begin(integrity))
    let corruption = CorruptionChecker(inbox: corruptionInbox, host: integrity)
    let damage = DamageMonitor(inbox: damageInbox, host: integrity)
    let streamer = makeStreamer()
    let servers = makeServers(raft, store, peers, streamer)
    let compactor = makeCompactor()
    let quota = makeQuotaMonitor()
    let authFile = try authPlan.map { try AuthFileApplier($0, self, store) }
    let controller = MemberController(self, peers, secondLife, authFile)
    let services = PeerServices(self, store, peers)
    let autopilot = AutopilotRunner(self, raft, store, peers)
    let logSpace = LogSpaceMonitor(self, raft, store, logWriter)

    let membership = storage.membership
    peerMetrics.update(members: membership.members.map(\.id))
    peers.submit(.members(membership.peers(beside: storage), removed: membership.removed))
    if membership.removed.contains(storage.member) { supervisorInbox.send(.removalApplied) }
    try listen(servers)
    try peers.start()
    try backup?.start(self)
    logWriter.start()
    backendWriter.start()
    store.start()
    streamer.start()
    for server in servers { server.start() }
    compactor.start()
    quota.start()
    authFile?.start()
    controller.start()
    services.start()
    corruption.start()
    damage.start()
    history.start()
    logSpace.start()
    autopilot.start()
    raft.start(MemberRaftHost(self, raft.inbox, logWriter, store, peers))
    let others: [any Actor] = [
      backendWriter, streamer, quota, controller, services, corruption, damage, logSpace, autopilot,
    ]
    let member = RunningMember(
      self, raft, logWriter, store, peers, compactor, others: others + (servers as [any Actor]))
    member.startSupervisor(self)
    if storage.confState.voters == [storage.member] { raft.inbox.send(.campaign) }
    return member
  }

  /// The first server accepts all connections.
  private func listen(_ servers: [ClientServer]) throws {
    let (urls, httpURLs) = (configuration.listenClientURLs, configuration.listenClientHTTPURLs)
    try listen(on: urls, for: httpURLs.isEmpty ? .all : .grpc, servers)
    try listen(on: httpURLs, for: .http, servers)
    let metricsListeners = security.metricsListeners(
      configuration.listenMetricsURLs, loop: loop)
    try servers[0].assumeIsolated { try $0.listenForMetrics(on: metricsListeners, loop: loop) }
  }

  private func listen(
    on urls: [EtcdURL], for protocols: ClientEndpoint.Protocols, _ servers: [ClientServer]
  ) throws {
    let reusePort = configuration.socketReusePort
    let receivers = zip(servers, serverLoops).map { server, loop in
      // Connections are served either by the main loop alone or by all client loops together.
      let sharing = loop === self.loop ? 1 : clientLoops.count
      let addresses = security.clientListeners(urls, loop: loop, among: sharing)
      return server.assumeIsolated { $0.receivers(of: addresses, for: protocols, loop: loop) }
    }
    for (index, address) in urls.listenAddresses.enumerated() {
      let receivers = receivers.map { $0[index] }
      try servers[0].assumeIsolated {
        try $0.listen(on: address, receivers: receivers, reusePort: reusePort, loop: loop)
      }
    }
  }
}

extension StoreReply.Outcome {
  var isMessage: Bool {
    if case .message = self { true } else { false }
  }
}
