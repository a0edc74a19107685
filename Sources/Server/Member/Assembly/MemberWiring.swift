import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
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
  let audit: AuditSettings?
  let spans: SpanQueue?

  // Inboxes exist before the actors behind them, which refer to each other.
  let servers: ServerInboxes
  let storeInbox = KVStore.makeInbox()
  let quotaInbox = Inbox<QuotaInput>(name: "quota")
  let controllerInbox = Inbox<ControllerInput>(name: "controller")
  let servicesInbox = Inbox<PeerServiceInput>(name: "peer services")
  let supervisorInbox = Inbox<SupervisorInput>(name: "supervisor")
  let shortageInbox = Inbox<DiskShortage>(name: "full disk")
  let wayBackInbox = Inbox<WayBackInput>(name: "way back")
  let syncTimer = SyncTimer()
  let timeline = RaftTimeline()
  let events = EventList()

  var process: MemberProcessHost { MemberProcessHost(configuration: configuration, log: log) }

  /// Creates and starts all actors. From then on the member is driven by events.
  func start() throws -> RunningMember {
    let raft = makeRaft()
    let recorder = EventRecorder(self, raft)
    let logWriter = makeLogWriter(raft)
    let peerMetrics = PeerMetrics(
      local: storage.member, network: metrics.network, disk: metrics.disk)
    let peerHost = MemberPeerHost(self, raft.inbox, recorder)
    let peers = makePeers(peerHost, peerMetrics)
    let backendWriter = makeBackendWriter()
    let store = try makeStore(
      backendWriter, MemberStoreHost(self, raft.inbox, peers, peerMetrics, recorder))
    let protocols = SlowProtocols(self, raft, store, peers, peerMetrics, recorder)
    peerHost.connect(protocols)
    let streamer = makeStreamer()
    let servers = makeServers(raft, store, peers, streamer)
    let compactor = makeCompactor()
    let quota = makeQuotaMonitor()
    let authFile = try authPlan.map { try AuthFileApplier($0, self, store) }
    let controller = MemberController(self, protocols, authFile)
    let services = PeerServices(self, store, peers)
    let fullDisk = FullDiskMonitor(self, raft, store, logWriter, protocols.autopilot)
    let wayBack = WayBackKeeper(self, store, logWriter)

    let membership = storage.membership
    peerMetrics.update(members: membership.members.map(\.id))
    let known = storage.start.peers
    peers.submit(
      .members(known.peers(of: membership), removed: known.removed, abandoned: known.abandoned))
    if membership.removed.contains(storage.member) { supervisorInbox.send(.removalApplied) }
    try listen(servers)
    try peers.start()
    try backup?.start(self, store)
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
    fullDisk.start()
    wayBack.start()
    raft.start(MemberRaftHost(self, raft.inbox, logWriter, store, peers, protocols, recorder))
    let others: [any Actor] = [backendWriter, streamer, quota, controller, services, fullDisk]
    let member = RunningMember(
      self, raft, logWriter, store, peers, compactor, protocols, wayBack, recorder,
      others: others + (servers as [any Actor]))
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
