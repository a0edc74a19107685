import ApusActors
import ApusBase
import ApusClientAPI
import ApusHTTP
import ApusObservability
import ApusScheduling
import ApusWebAPI
import EtcdAPI
import RaftActor
import StoreActor

/// What a simulated member's client server reaches of the rest of it.
final class SimulatedServerHost: ServerHost {
  let raft = Inbox<RaftInput>(name: "requests to Raft", limit: 1 << 20)
  let store = Inbox<StoreInput>(name: "requests to the store", limit: 1 << 20)
  let streamer = Inbox<StreamerInput>(name: "snapshots", limit: 1 << 10)
  private let node: RaftNode
  private let keyValues: KVStore
  private let clock: MemberClock
  private let outbox: MemberOutbox

  init(_ node: RaftNode, _ store: KVStore, _ clock: MemberClock, _ outbox: MemberOutbox) {
    self.node = node
    keyValues = store
    self.clock = clock
    self.outbox = outbox
  }

  /// Passes requests on, and tells the simulation under which ids clients' writes go into the log.
  func start(on loop: ReplayExecutor, _ bugs: PlantedBugs?) {
    let (outbox, toRaft, toStore) = (outbox, node.inbox, keyValues.inbox)
    raft.connect(to: loop) { batch in
      for input in batch {
        let input = bugs?.toRaft(input) ?? input
        if case .propose(let ids, let payloads) = input {
          for (id, payload) in zip(ids, payloads) { outbox.add(.proposed(id, payload)) }
        }
        if case .changeConfiguration(_, let payload, _) = input {
          outbox.add(.changeProposed(payload))
        }
        toRaft.send(input)
      }
    }
    store.connect(to: loop) { batch in
      for input in batch { toStore.send(bugs?.toStore(input) ?? input) }
    }
  }

  var raftStatus: RaftCore.Status { node.status }
  var storeStatus: StoreStatus { keyValues.status }
  var leases: SharedLeases { keyValues.leases }
  var quotas: SharedQuotas { keyValues.settings.quotas }
  var load: SharedLoad { keyValues.settings.load }
  var memory: MemoryBudget { keyValues.settings.memory }
  var now: Instant { clock.now }
  var unixTime: Int64 { Int64(now.nanoseconds / World.second) }

  func post(id: UInt64, to member: MemberID, path: String, body: Bytes, headers: [HTTPField]) {
    outbox.add(.ask(PeerQuestion(id: id, member: member, path: path, body: body)))
  }

  func answerPeer(_ request: UInt64, _ outcome: StoreReply.Outcome) {
    outbox.add(.answerPeer(request, outcome))
  }

  // No member has a space quota, and no call comes over a socket.
  func quotaExceeded() {}
  func runAside(_ thread: SideThread, _ work: @escaping @Sendable () -> Void) { work() }
  func connectionsEnded(of server: Int) {}
}

/// The way to a simulated member's client server, with the bug that is planted there.
struct ServerLink: Sendable {
  let inbox: Inbox<ServerInput>
  let bugs: PlantedBugs?

  func send(_ input: ServerInput) {
    if bugs?.hides(input) != true { inbox.send(bugs?.toServer(input) ?? input) }
  }
}

/// What a member asks another one for a client of its own.
struct PeerQuestion {
  let id: UInt64
  let member: MemberID
  let path: String
  let body: Bytes
}

extension ClientServer {
  /// The same for all members: nobody reads them here, and there are many.
  private static let metrics = MemberMetrics(rpcs: GRPCMetrics.api)

  static func simulated(
    _ id: MemberID, _ inbox: Inbox<ServerInput>, _ host: SimulatedServerHost,
    _ loop: ReplayExecutor, _ options: SimulationOptions, incarnation: Int,
    servesAsLearner: Bool, plant: Plant?
  ) -> ClientServer {
    // After an election timeout, the server takes an unanswered write for lost.
    let electionTicks = plant == .lostWritesKeepWindow ? 1_000 : options.electionTicks
    var settings = ServerSettings(
      member: id, cluster: World.cluster, maxRequestBytes: 1 << 20, maxTxnOps: 128,
      reportedQuota: 0,
      requestTimeout: .nanoseconds(options.requestTimeout),
      electionTicks: electionTicks, tickInterval: .microseconds(options.tick),
      strictReconfigCheck: true,
      keepaliveMinTime: .zero, keepaliveInterval: .zero, keepaliveTimeout: .zero,
      slowRequest: .seconds(Int64.max), slowApply: .seconds(Int64.max), connectionsMax: 1,
      http: HTTPSettings())
    settings.writeWindowBytes =
      plant == .windowNeverAges ? Limits.writeQueueBytes : options.flow.writeWindowBytes
    settings.memory = host.memory
    settings.maxLearners = 2
    settings.servesAsLearner = servesAsLearner
    let auth = ServerAuth(
      provider: .simple, tokens: SharedTokens(ttl: .seconds(Int64.max)),
      workers: PasswordWorkers(executors: [loop]), bcryptCost: 4, usesCertificateNames: false)
    // Ids must differ from those of the process before.
    return ClientServer(
      number: 0, settings: settings, inbox: inbox, executor: loop,
      host: host, auth: auth, metrics: metrics, log: .silent(),
      startedAt: .milliseconds(incarnation << 20), http: HTTPRouter.init)
  }
}
