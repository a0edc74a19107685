import ApusActors
import ApusBase
import ApusBootstrap
import ApusClientAPI
import ApusConfiguration
import ApusHTTP
import ApusObservability
import ApusPeerTransport
import ApusScheduling
import ApusWebAPI
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import Synchronization

/// What serves clients.
extension MemberWiring {
  /// One for each inbox; see ``ServerInboxes``.
  func makeServers(
    _ raft: RaftNode, _ store: KVStore, _ peers: PeerTransport, _ streamer: SnapshotStreamer
  ) -> [ClientServer] {
    let host = MemberServerHost(
      member: storage.member, raftNode: raft, keyValueStore: store, peers: peers,
      streamer: streamer.inbox, services: servicesInbox, quota: quotaInbox,
      supervisor: supervisorInbox, jsonThread: jsonThread, metricsThread: metricsThread,
      servers: servers, busy: ServersWithConnections(servers.inboxes.count))
    var settings = serverSettings
    settings.backup = MemberBackupService(self)
    settings.memory = store.settings.memory
    return zip(servers.inboxes, serverLoops).enumerated().map { number, place in
      ClientServer(
        number: number, settings: settings, inbox: place.0, executor: place.1, host: host,
        auth: auth, metrics: metrics, log: log, startedAt: WallClock.now, http: HTTPRouter.init)
    }
  }

  /// The first is Raft's.
  var serverLoops: [EventLoop] { [loop] + clientLoops }

  private var serverSettings: ServerSettings {
    // gRPC takes 0 for no limit (grpc.MaxConcurrentStreams).
    let streams = configuration.maxConcurrentStreams
    var settings = ServerSettings(
      member: storage.member, cluster: storage.cluster,
      maxRequestBytes: Int(configuration.maxRequestBytes), maxTxnOps: configuration.maxTxnOps,
      maxConcurrentStreams: [0, .max].contains(streams) ? nil : Int(streams),
      reportedQuota: configuration.quotaBackendBytes,
      requestTimeout: configuration.requestTimeout,
      electionTicks: configuration.electionTicks,
      tickInterval: configuration.heartbeatInterval,
      strictReconfigCheck: configuration.strictReconfigCheck,
      keepaliveMinTime: configuration.keepaliveMinTime,
      keepaliveInterval: configuration.keepaliveInterval,
      keepaliveTimeout: configuration.keepaliveTimeout,
      slowRequest: configuration.warningUnaryRequestDuration,
      slowApply: configuration.warningApplyDuration,
      connectionsMax: Self.connectionsMax, http: httpSettings)
    settings.threads = servers.threads
    settings.writeWindowBytes = configuration.writeWindowBytes
    settings.legacyCalls = configuration.legacyCalls
    settings.certificateUser = configuration.certificateUser
    settings.audit = audit
    settings.timeline = timeline
    settings.events = events
    settings.spans = spans
    settings.readWindow = configuration.readWindow
    settings.clientQueueBytes = configuration.clientQueueBytes
    settings.renewsWithoutStore = configuration.featureGates.isEnabled(.fastLeaseKeepAlive)
    settings.barsRemovedMembers = configuration.membership == .auto
    settings.isLeaving = configuration.leavingMembers.contains(configuration.name)
    settings.maxLearners = configuration.maxLearners
    settings.servesAsLearner = configuration.servesAsLearner
    return settings
  }

  /// The descriptor limit minus a reserve for files and peers, as in etcd.
  private static var connectionsMax: Int {
    guard let limit = DescriptorLimit.current else { return 1024 }
    let reserved = MemberProgram.descriptorsReserved + DescriptorLimit.reservedForLeases
    return max(64, Int(clamping: limit) - reserved)
  }

  private var ownHosts: Set<String> {
    let urls = configuration.advertiseClientURLs + configuration.advertisePeerURLs
    let names = urls.map(\.host) + configuration.hostWhitelist + [ProcessInfo.processInfo.hostName]
    return Set(names.map { $0.lowercased() })
  }

  private var httpSettings: HTTPSettings {
    HTTPSettings(
      origins: configuration.corsOrigins, ownHosts: ownHosts, hosts: configuration.hostWhitelist,
      servesGateway: configuration.enableGRPCGateway,
      servesProfiles: configuration.enableProfiles || configuration.logging.level <= .debug,
      servesUI: configuration.enableUI,
      commandLine: Secrets.shown(arguments: ProcessArguments.all))
  }
}

/// The client servers that still have connections while the member shuts down.
final class ServersWithConnections: Sendable {
  private let numbers: Mutex<Set<Int>>

  init(_ count: Int) { numbers = Mutex(Set(0..<count)) }

  /// Records that a server has no connections left. Returns true once, for the last server.
  func isLast(_ number: Int) -> Bool {
    numbers.withLock { $0.remove(number) != nil && $0.isEmpty }
  }
}
