public import ApusBase
public import ApusConfiguration
import ApusHTTP
public import ApusScheduling

/// What of the configuration concerns clients.
public struct ServerSettings: Sendable {
  /// Shared by the servers of this member.
  public var threads = ClientThreads(wanted: 1, processors: 1)
  var membershipQueue = MembershipQueue()
  let slowCalls = SlowCalls()
  /// Nil where nothing reports Raft's progress, as in the simulator.
  public var timeline: RaftTimeline?
  public var events = EventList()
  /// Nil without `--enable-distributed-tracing`.
  public var spans: SpanQueue?
  /// Nil where no member is behind the server, as in the simulator.
  public var backup: (any BackupService)?
  public var member: MemberID
  public var cluster: ClusterID
  public var maxRequestBytes: Int
  public var maxTxnOps: Int
  public var maxConcurrentStreams: Int?
  /// What Status reports: the quota as configured, or etcd's default.
  public var reportedQuota: Int64
  public var requestTimeout: Duration
  public var electionTicks: Int
  public var tickInterval: Duration
  public var strictReconfigCheck: Bool
  public var keepaliveMinTime: Duration
  public var keepaliveInterval: Duration
  public var keepaliveTimeout: Duration
  public var slowRequest: Duration
  public var slowApply: Duration
  /// A fixed size of the ``WriteWindow``; nil adapts it to the network.
  public var writeWindowBytes: Int?
  /// The responses that a connection may have pending, by their ``AnswerWeight``. Further calls wait.
  public var readWindow = Limits.readWindow
  /// What one client may have waiting in either queue.
  public var clientQueueBytes = Limits.clientQueueBytes
  /// Shared by the servers and the store of this member.
  public var memory = MemoryBudget()
  /// Feature gate `FastLeaseKeepAlive`: see ``SharedLeases``.
  public var renewsWithoutStore = true
  /// `--membership=auto`: a member that a client removes must not join again by itself.
  public var barsRemovedMembers = false
  /// Whether this member is named in `--leaving-members`.
  public var isLeaving = false
  public var maxLearners = 1
  /// `--serving-learner`.
  public var servesAsLearner = false
  /// `--auth-legacy-calls`.
  public var legacyCalls: [LegacyCall] = []
  public var certificateUser = CertificateUser.commonName
  /// Nil without `--audit-log`.
  public var audit: AuditSettings?
  /// Client connections open at a time, at all servers together.
  public var connectionsMax: Int
  public var http: HTTPSettings

  public init(
    member: MemberID, cluster: ClusterID, maxRequestBytes: Int, maxTxnOps: Int,
    maxConcurrentStreams: Int? = nil, reportedQuota: Int64,
    requestTimeout: Duration, electionTicks: Int, tickInterval: Duration, strictReconfigCheck: Bool,
    keepaliveMinTime: Duration, keepaliveInterval: Duration, keepaliveTimeout: Duration,
    slowRequest: Duration, slowApply: Duration, connectionsMax: Int, http: HTTPSettings
  ) {
    self.member = member
    self.cluster = cluster
    self.maxRequestBytes = maxRequestBytes
    self.maxTxnOps = maxTxnOps
    self.maxConcurrentStreams = maxConcurrentStreams
    self.reportedQuota = reportedQuota
    self.requestTimeout = requestTimeout
    self.electionTicks = electionTicks
    self.tickInterval = tickInterval
    self.strictReconfigCheck = strictReconfigCheck
    self.keepaliveMinTime = keepaliveMinTime
    self.keepaliveInterval = keepaliveInterval
    self.keepaliveTimeout = keepaliveTimeout
    self.slowRequest = slowRequest
    self.slowApply = slowApply
    self.connectionsMax = connectionsMax
    self.http = http
  }
}

extension ServerSettings {
  var electionTimeout: Duration { tickInterval * electionTicks }

  /// However high its limit, a client's queue leaves a quarter as much as it holds to other clients.
  func hasRoomInQueue(holding bytes: Int) -> Bool {
    bytes < clientQueueBytes && bytes / 4 < memory.requests.available
      && memory.admits(isUrgent: false)
  }
}

extension GRPCServerConfiguration {
  init(_ settings: ServerSettings) {
    self.init()
    receiveMessageBytesMax = settings.maxRequestBytes + (512 << 10)
    concurrentStreamsMax = settings.maxConcurrentStreams
    pingIntervalMin = settings.keepaliveMinTime
    enforcesPingPolicy = settings.keepaliveMinTime > .zero
    setKeepalive(
      interval: settings.keepaliveInterval,
      timeout: settings.keepaliveTimeout)
    // Within the time that a shutdown has.
    drainNoticeTime = .seconds(1)
    streamWindowBytes = min(
      max(Limits.firstWindowBytesMin, settings.memory.requests.limit / Limits.waitingUploads),
      1 << 20)
    // Well below HTTP/2's largest window, because a late acknowledgement of our settings adds to it.
    wideWindowBytes = min(max(1 << 20, receiveMessageBytesMax + (1 << 16)), 1 << 30)
    connectionWindowBytes = min(connectionWindowBytes, settings.memory.burstBytes / 4)
    acceptsHTTP = true
    routes = APIMethod.routes
    receiveBudget = settings.memory.incoming
    refillReserveBytes = settings.memory.requests.limit - settings.memory.burstBytes
  }
}
