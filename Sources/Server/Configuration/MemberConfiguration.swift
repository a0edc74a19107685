import ApusBase
public import ApusObservability

/// Everything one member process is told at its start, checked and with defaults filled in.
public struct MemberConfiguration: Sendable {
  public enum ClusterState: String, Sendable { case new, existing }
  public enum MembershipMode: String, Sendable { case manual, auto }

  public enum AutoCompaction: Sendable, Equatable {
    case off
    /// Keeps the history of this long.
    case periodic(Duration)
    /// Keeps this many revisions.
    case revision(Int64)
  }

  /// One member of `--initial-cluster`, in the order of its first mention.
  public struct InitialMember: Sendable, Equatable {
    public var name: String
    /// Sorted as text.
    public var peerURLs: [EtcdURL]

    public init(name: String, peerURLs: [EtcdURL]) {
      self.name = name
      self.peerURLs = peerURLs
    }
  }

  /// Where DNS names the members of the cluster, for a member that has no log yet.
  public struct ServiceDomain: Sendable, Equatable {
    public var domain: String
    /// Stands behind the names of the services, with a dash; empty: nothing does.
    public var suffix: String
  }

  // Member
  public var name: String
  public var dataDirectory: String
  /// Nil: `<data-dir>/member/wal`.
  public var walDirectory: String?
  public var listenPeerURLs: [EtcdURL]
  public var listenClientURLs: [EtcdURL]
  public var listenClientHTTPURLs: [EtcdURL]
  public var listenMetricsURLs: [EtcdURL]

  // Cluster
  public var advertisePeerURLs: [EtcdURL]
  public var advertiseClientURLs: [EtcdURL]
  /// Empty if DNS or a registry is to name the members.
  public var initialCluster: [InitialMember]
  public var serviceDomain: ServiceDomain?
  public var registry: RegistryConfiguration?
  /// Why it cannot make or join a cluster; of no account once it has data.
  var bootstrapObstacle: ConfigurationError?
  public var initialClusterToken: String
  public var initialClusterState: ClusterState
  public var strictReconfigCheck: Bool
  public var maxLearners: Int
  public var isPermanentLearner: Bool
  public var servesAsLearner: Bool
  /// Makes a cluster of this member alone of what is in its log.
  public var forceNewCluster: Bool
  /// By how much a forced start raises the revision.
  public var forcedRevisionBump: Int64
  public var membership: MembershipMode
  /// Names. Empty unless ``membership`` is `auto`.
  public var leavingMembers: [String]
  public var leaderPriority: Int

  // Raft
  public var heartbeatInterval: Duration
  public var electionTimeout: Duration
  public var initialElectionTickAdvance: Bool
  public var preVote: Bool
  public var fastFailover: Bool
  public var leaderHandover: Bool
  /// Applied entries between two snapshots. Never 0.
  public var snapshotCount: UInt64
  /// Entries kept behind a snapshot for slow followers. Never 0.
  public var snapshotCatchupEntries: UInt64
  /// `--snapshot-catchup-entries` was given, so older entries are not read from the WAL either.
  public var limitsCatchUp: Bool
  /// Log segments kept; 0 keeps all.
  public var maxWALs: Int
  public var unsafeNoFsync: Bool
  public var unsafeSyncDelay: Duration
  /// Whether the store may hard-link WAL segments and received snapshots.
  public var sharesFiles: Bool

  // Store
  /// Bytes. Negative: no quota. Never 0.
  public var quotaBackendBytes: Int64
  /// The member compacts when it runs short of space, and clears its alarm.
  public var makesRoom: Bool
  public var backendBatchInterval: Duration
  /// Entries. Never 0.
  public var backendBatchLimit: UInt64
  /// Free bytes from which on a start defragments; 0 = never.
  public var bootstrapDefragBytes: Int
  /// Keep this process's pages in memory.
  public var memoryLock: Bool
  public var autoCompaction: AutoCompaction
  public var compactionBatchLimit: Int
  /// Nil means no pause.
  public var compactionSleepInterval: Duration?
  public var watchProgressNotifyInterval: Duration
  /// Nil without `--backup-to`.
  public var backup: BackupConfiguration?

  // Requests and connections
  public var maxTxnOps: Int
  public var maxRequestBytes: Int64
  public var maxConcurrentStreams: UInt32
  /// Threads that serve clients, up to ``ioThreadsMax``; 0 = by the number of CPUs.
  public var ioThreads: Int
  /// Nil means automatic, here and for the memory budget.
  public var writeWindowBytes: Int?
  public var memoryBudget: Int?
  public var readWindow: Int
  public var clientQueueBytes: Int
  /// Zero: the transport's own default.
  public var keepaliveMinTime: Duration
  /// Zero: no pings to clients.
  public var keepaliveInterval: Duration
  /// Zero: never closes for a missing answer.
  public var keepaliveTimeout: Duration
  public var socketReusePort: Bool
  public var socketReuseAddress: Bool
  public var enableGRPCGateway: Bool
  /// Serve the page for operators.
  public var enableUI: Bool
  /// The other origins whose pages may use the member; empty for all, and nil for none.
  public var corsOrigins: [String]?
  /// Host names served over HTTP without TLS; empty = all.
  public var hostWhitelist: [String]
  public var enableProfiles: Bool

  // Security
  public var clientSecurity: TransportSecurity
  public var peerSecurity: TransportSecurity
  /// Life of certificates that the member makes for itself, years of 365 days. Never 0.
  public var selfSignedYears: Int

  // Auth
  /// As given; what it asks for is read when the member starts, since it names files.
  public var authToken: String
  /// Out of range: the default is used.
  public var bcryptCost: Int
  public var legacyCalls: [LegacyCall]
  public var certificateUser: CertificateUser
  public var authTokenTTL: Duration
  /// The path of an ``AuthFile``; empty if there is none.
  public var authFile: String

  // Logging, metrics, features
  public var logging: LogOptions
  public var audit: AuditConfiguration?
  public var tracing: TracingConfiguration?
  public var warningApplyDuration: Duration
  public var warningUnaryRequestDuration: Duration
  /// `--metrics=extensive`: RPC latency histograms.
  public var extensiveMetrics: Bool
  public var metricsHidePrefixes: Bool
  /// Between two comparisons of all members' hashes; zero turns them off.
  public var corruptCheckTime: Duration
  /// Between two comparisons of what members hashed at compactions; needs the gate. Never zero.
  public var compactHashCheckTime: Duration
  public var repair: RepairConfiguration
  public var wayBack: WayBackConfiguration
  public var featureGates: FeatureGates

  /// Ticks of ``heartbeatInterval`` in an election timeout. At least 5.
  public var electionTicks: Int {
    Int(electionTimeout.wholeNanoseconds / heartbeatInterval.wholeNanoseconds)
  }

  /// How long a proposal may take: 5 s + twice the election timeout.
  public var requestTimeout: Duration { .seconds(5) + electionTimeout * 2 }

  public var directory: MemberDirectory {
    MemberDirectory(dataDirectory, walDirectory: walDirectory)
  }

  public var walDirectoryPath: String { directory.wal }
}

extension MemberConfiguration {
  /// Reads the values after ``ConfigurationDraft`` has checked them.
  init(
    _ values: FlagValues, draft: ConfigurationDraft, initialCluster: [InitialMember],
    autoCompaction: AutoCompaction, logging: LogOptions
  ) {
    name = draft.name
    dataDirectory = draft.dataDirectory
    walDirectory = values.text("wal-dir").isEmpty ? nil : values.text("wal-dir")
    listenPeerURLs = values.urls("listen-peer-urls")
    listenClientURLs = values.urls("listen-client-urls")
    listenClientHTTPURLs = values.urls("listen-client-http-urls")
    listenMetricsURLs = values.urls("listen-metrics-urls")
    advertisePeerURLs = draft.advertisePeerURLs
    advertiseClientURLs = draft.advertiseClientURLs ?? []
    self.initialCluster = initialCluster
    let domain = values.text("discovery-srv")
    serviceDomain =
      domain.isEmpty
      ? nil : ServiceDomain(domain: domain, suffix: values.text("discovery-srv-name"))
    bootstrapObstacle = values.bootstrapObstacle
    registry = RegistryConfiguration(values)
    initialClusterToken = registry?.token ?? values.text("initial-cluster-token")
    initialClusterState = ClusterState(rawValue: values.text("initial-cluster-state")) ?? .new
    strictReconfigCheck = values.bool("strict-reconfig-check")
    maxLearners = Int(values.signed("max-learners"))
    servesAsLearner = values.bool("serving-learner")
    isPermanentLearner = values.bool("permanent-learner") || servesAsLearner
    forceNewCluster = values.bool("force-new-cluster")
    forcedRevisionBump = Int64(values.amount("force-new-cluster-bump-amount"))
    membership = MembershipMode(rawValue: values.text("membership")) ?? .manual
    leavingMembers = values.words("leaving-members")
    leaderPriority = Int(clamping: values.unsigned("leader-priority"))
    heartbeatInterval = .milliseconds(Int64(clamping: values.unsigned("heartbeat-interval")))
    electionTimeout = .milliseconds(Int64(clamping: values.unsigned("election-timeout")))
    initialElectionTickAdvance = values.bool("initial-election-tick-advance")
    preVote = values.bool("pre-vote")
    fastFailover = values.bool("fast-failover")
    leaderHandover = values.bool("leader-handover")
    snapshotCount = UInt64(values.amount("snapshot-count")).orDefault(10_000)
    snapshotCatchupEntries = UInt64(values.amount("snapshot-catchup-entries")).orDefault(5_000)
    limitsCatchUp = values.isGiven("snapshot-catchup-entries")
    maxWALs = values.amount("max-wals")
    unsafeNoFsync = values.bool("unsafe-no-fsync")
    unsafeSyncDelay = values.duration("unsafe-sync-delay")
    sharesFiles = values.bool("share-wal-files")
    quotaBackendBytes = values.signed("quota-backend-bytes").orDefault(2_147_483_648)
    makesRoom = values.text("space-policy") == "auto"
    backendBatchInterval = values.interval("backend-batch-interval").orDefault(.seconds(2))
    backendBatchLimit = UInt64(values.amount("backend-batch-limit").orDefault(10_000))
    bootstrapDefragBytes =
      Int(clamping: min(values.unsigned("bootstrap-defrag-threshold-megabytes"), 1 << 40)) << 20
    memoryLock = values.bool("memory-mlock")
    self.autoCompaction = autoCompaction
    compactionBatchLimit = values.amount("compaction-batch-limit").orDefault(1_000)
    // An operator who sets only the batch limit expects etcd's pause between the batches.
    compactionSleepInterval =
      values.interval("compaction-sleep-interval").nonZero
      ?? (values.signed("compaction-batch-limit") > 0 ? .milliseconds(10) : nil)
    watchProgressNotifyInterval = max(
      values.interval("watch-progress-notify-interval").orDefault(.seconds(600)),
      Self.progressIntervalMin)
    maxTxnOps = values.amount("max-txn-ops")
    maxRequestBytes = Int64(min(values.amount("max-request-bytes"), Self.requestBytesMax))
    maxConcurrentStreams = UInt32(clamping: values.unsigned("max-concurrent-streams"))
    ioThreads = Int(clamping: values.unsigned("io-threads"))
    writeWindowBytes = values.amount("write-window-bytes").nonZero
    memoryBudget = values.amount("memory-budget").nonZero
    readWindow = values.amount("read-window")
    clientQueueBytes = values.amount("client-queue-bytes")
    keepaliveMinTime = values.interval("grpc-keepalive-min-time")
    keepaliveInterval = values.interval("grpc-keepalive-interval")
    keepaliveTimeout = values.interval("grpc-keepalive-timeout")
    socketReusePort = values.bool("socket-reuse-port")
    socketReuseAddress = values.bool("socket-reuse-address")
    enableGRPCGateway = values.bool("enable-grpc-gateway")
    enableUI = enableGRPCGateway && values.bool("enable-ui")
    corsOrigins = values.isGiven("cors") ? values.urls("cors").map(\.description) : nil
    let hosts = values.words("host-whitelist")
    hostWhitelist = hosts.contains("*") ? [] : hosts
    enableProfiles = values.bool("enable-pprof")
    clientSecurity = .clients(values)
    peerSecurity = .peers(values)
    // What DNS names is not to be trusted by itself: without a CA of their own, members have to hold
    // a certificate of the domain.
    if peerSecurity.trustedCAFile.isEmpty,
      advertisePeerURLs.contains(where: { $0.scheme == .https })
    {
      peerSecurity.dialServerName = domain
    }
    selfSignedYears = max(1, Int(clamping: min(values.unsigned("self-signed-cert-validity"), 1000)))
    authFile = values.text("auth-file")
    authToken = values.text("auth-token")
    legacyCalls = values.words("auth-legacy-calls").compactMap { LegacyCall(rawValue: $0) }
    certificateUser = CertificateUser(rawValue: values.text("client-cert-user")) ?? .commonName
    bcryptCost = Int(clamping: values.unsigned("bcrypt-cost"))
    authTokenTTL = .seconds(values.amount("auth-token-ttl").orDefault(300))
    backup = BackupConfiguration(values)
    self.logging = logging
    audit = draft.audit
    tracing = TracingConfiguration(values)
    warningApplyDuration = values.duration("warning-apply-duration")
    warningUnaryRequestDuration =
      values.duration("warning-unary-request-duration").orDefault(.milliseconds(300))
    extensiveMetrics = values.text("metrics") == "extensive"
    metricsHidePrefixes = values.bool("metrics-hide-prefixes")
    corruptCheckTime = values.duration("corrupt-check-time")
    compactHashCheckTime = values.duration("compact-hash-check-time")
    repair = RepairConfiguration(values)
    wayBack = WayBackConfiguration(values)
    featureGates = FeatureGates(values.gates("feature-gates"))
  }

  static let progressIntervalMin: Duration = .milliseconds(100)

  /// One client server is Raft's, the others have one each.
  static let ioThreadsMax = UInt64(RequestIDGenerator.originsMax - 1)
}

extension BinaryInteger {
  fileprivate func orDefault(_ value: Self) -> Self { self == 0 ? value : self }
}
extension AdditiveArithmetic {
  var nonZero: Self? { self == .zero ? nil : self }
}
extension Duration {
  func orDefault(_ value: Duration) -> Duration { self == .zero ? value : self }
}

/// Which name in a client's certificate is its user. The raw values are those of
/// `--client-cert-user`.
public enum CertificateUser: String, CaseIterable, Sendable {
  case commonName = "cn"
  case uri, dns
}

/// A call that older etcd releases serve without checking permissions, and on which some clients
/// rely. The raw values are those of `--auth-legacy-calls`.
public enum LegacyCall: String, CaseIterable, Sendable {
  /// Listing the members without a login.
  case memberList = "member-list"
  /// Compacting without the root role.
  case compact
  /// Reading a member's status without a login.
  case status
  /// Renewing any lease without a valid login.
  case leaseKeepAlive = "lease-keepalive"
}
