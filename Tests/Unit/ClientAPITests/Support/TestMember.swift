import ApusActors
import ApusBase
import ApusHTTP
import ApusTestSupport
import EtcdAPI

@testable import ApusClientAPI
@testable import RaftActor
@testable import StoreActor

/// A member without actors: services run against it, and a test looks at what they ask of it.
/// Unchecked: only the test's own thread comes here.
final class TestMember: ServerHost, @unchecked Sendable {
  static let id: MemberID = 1

  struct Post {
    let id: UInt64
    let member: MemberID
    let path: String
    let body: Bytes
  }

  let raft = Inbox<RaftInput>(name: "raft", limit: 1 << 16)
  let store = Inbox<StoreInput>(name: "store", limit: 1 << 16)
  let streamer = Inbox<StreamerInput>(name: "streamer", limit: 1 << 16)
  private let executor = StepExecutor()
  private var toRaft: [RaftInput] = []
  private var toStore: [StoreInput] = []
  private var toStreamer: [StreamerInput] = []

  var now: Instant = 100_000_000_000
  let unixTime: Int64 = 1
  private(set) lazy var leases = SharedLeases { [unowned self] in now }
  let quotas = SharedQuotas()
  let load = SharedLoad()
  var raftStatus = RaftCore.Status(
    id: TestMember.id, term: 2, vote: 1, role: .leader, leader: TestMember.id, commit: 10,
    applied: 10, durable: 10, firstIndex: 1, lastIndex: 10, pendingConfIndex: 0, transferee: 0,
    peers: [])
  var storeStatus = StoreStatus(
    applied: 10, appliedTerm: 2, revision: 7, compactRevision: 0, sizeBytes: 1000,
    sizeInUseBytes: 1000,
    space: StoreSpace(
      policy: .manual, usedBytes: 1000, quotaBytes: nil, leftBytes: nil, keptBytes: 0,
      shortage: .none, compactRevision: 0, isCompacting: false, alarmIsRaised: false,
      diskHasRoom: true),
    alarms: [],
    membership: Membership(
      members: [MemberRecord(id: TestMember.id, peerURLs: ["http://a:1"])], removed: [],
      versions: .init(clusterVersion: "3.7.0")),
    rules: .complete, auth: AuthState(), leaseCount: 0, keyCount: 0, readViews: 0,
    watch: WatchStatistics(
      streams: 0, watchers: 0, slowWatchers: 0, pendingEvents: 0, eventsDelivered: 0),
    compactionHashes: [])

  private(set) var posts: [Post] = []
  private(set) var peerAnswers: [(request: UInt64, outcome: StoreReply.Outcome)] = []
  private(set) var quotaReports = 0

  init() {
    raft.connect(to: executor) { self.toRaft += $0 }
    store.connect(to: executor) { self.toStore += $0 }
    streamer.connect(to: executor) { self.toStreamer += $0 }
  }

  func post(id: UInt64, to member: MemberID, path: String, body: Bytes, headers: [HTTPField]) {
    posts.append(Post(id: id, member: member, path: path, body: body))
  }

  func answerPeer(_ request: UInt64, _ outcome: StoreReply.Outcome) {
    peerAnswers.append((request, outcome))
  }

  func quotaExceeded() { quotaReports += 1 }
  func runAside(_ thread: SideThread, _ work: @escaping @Sendable () -> Void) {
    executor.execute(work)
  }
  func finishWorkAside() { executor.run() }
  func connectionsEnded(of server: Int) {}

  // MARK: - What has arrived since the last look

  func takeRaftInputs() -> [RaftInput] {
    executor.run()
    defer { toRaft = [] }
    return toRaft
  }

  func takeStreamerInputs() -> [StreamerInput] {
    executor.run()
    defer { toStreamer = [] }
    return toStreamer
  }

  func takeStoreInputs() -> [StoreInput] {
    executor.run()
    defer { toStore = [] }
    return toStore
  }
}

/// The client of one call.
final class TestClient: LocalCallOwner {
  private(set) var messages: [Bytes] = []
  private(set) var status: GRPCStatus?
  /// Bytes that it has not taken yet.
  var queuedBytes = 0

  func call(_ call: ServerCall, sent message: [UInt8]) { messages.append(message) }
  func call(_ call: ServerCall, finished status: GRPCStatus) { self.status = status }
  func callResumed(_ call: ServerCall) {}

  /// The error that it was told.
  var error: String? { status.flatMap { $0.isOK ? nil : $0.message } }
}
