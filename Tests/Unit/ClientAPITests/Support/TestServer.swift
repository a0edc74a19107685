import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import ApusTestSupport
import ApusWebAPI
import RaftActor
import SwiftProtobuf

@testable import ApusClientAPI
@testable import StoreActor

/// etcd's services at a ``TestMember``, without sockets and threads: everything happens on the test's own.
/// Unchecked for that reason.
final class TestServer: @unchecked Sendable {
  let member = TestMember()
  let pipeline: RequestPipeline
  let services: Services
  let http: HTTPRouter
  /// Does jobs with passwords, one by one.
  let workers = StepExecutor()
  let inbox = Inbox<ServerInput>(name: "server", limit: 1000)
  private let answers = StepExecutor()

  init(_ change: (inout ServerSettings) -> Void = { _ in }) throws {
    var settings = ServerSettings(
      member: TestMember.id, cluster: 9, maxRequestBytes: 1000, maxTxnOps: 3,
      reportedQuota: 0, requestTimeout: .seconds(7), electionTicks: 10,
      tickInterval: .milliseconds(100), strictReconfigCheck: true, keepaliveMinTime: .zero,
      keepaliveInterval: .zero, keepaliveTimeout: .zero, slowRequest: .seconds(Int64.max),
      slowApply: .seconds(Int64.max),
      connectionsMax: 10, http: HTTPSettings())
    change(&settings)
    let auth = ServerAuth(
      provider: .simple, tokens: SharedTokens(ttl: .seconds(300)),
      workers: PasswordWorkers(executors: [workers]), bcryptCost: 4, usesCertificateNames: false)
    pipeline = RequestPipeline(
      settings: settings, loop: answers, host: member, auth: auth,
      metrics: MemberMetrics(rpcs: GRPCMetrics.api),
      log: .silent(), startedAt: .zero)
    services = Services(pipeline, inbox: inbox, auth: auth)
    http = HTTPRouter(ServerHandle(services))
    services.handle(.softState(RaftCore.SoftState(role: .leader, leader: TestMember.id, term: 2)))
    inbox.connect(to: answers) { [unowned self] in for input in $0 { receive(input) } }
  }

  /// The reads and writes that wait for a result.
  var openRequests: Int { pipeline.pending.waiting.count + pipeline.writes.queue.writes.count }

  /// Hands on what the workers have answered.
  func takeAnswers() { answers.run() }

  /// Other threads do what they were given, and the server hears of it.
  func finishWorkAside() {
    member.finishWorkAside()
    takeAnswers()
  }

  /// Makes a call. One that takes a single message gets `message` as that; a stream may get more by `send`.
  @discardableResult
  func call(
    _ method: APIMethod, _ message: some SwiftProtobuf.Message, timeout: Duration? = nil,
    fields: [HTTPField] = []
  ) throws -> (client: TestClient, rpc: ServerCall) {
    let (client, rpc) = open(method, timeout: timeout, fields: fields)
    try send(message, to: rpc)
    if !method.isBidirectional { services.clientFinished(rpc) }
    return (client, rpc)
  }

  func open(
    _ method: APIMethod, timeout: Duration? = nil, fields: [HTTPField] = []
  ) -> (client: TestClient, rpc: ServerCall) {
    beginTurn()
    let client = TestClient()
    let rpc = ServerCall(
      path: method.path, route: method.rawValue,
      deadline: timeout.map { member.now + $0 },
      fields: HeaderFields(fields), owner: client)
    services.started(rpc, on: nil)
    return (client, rpc)
  }

  func send(_ message: some SwiftProtobuf.Message, to rpc: ServerCall) throws {
    let bytes: Bytes = try message.serializedBytes()
    bytes.withUnsafeBytes { services.received(rpc, $0) }
  }

  /// The client goes away.
  func cancel(_ rpc: ServerCall) {
    if rpc.cancelLocally() { services.cancelled(rpc) }
  }

  private func beginTurn() {
    pipeline.member.refreshTime()
    pipeline.member.refreshStatus()
  }

  /// Something reaches the server from the member.
  func receive(_ input: ServerInput) {
    beginTurn()
    if case .relayed(let call) = input { http.serve(call) } else { services.handle(input) }
  }

  /// Time passes.
  func wait(_ duration: Duration) {
    member.now = member.now + duration
    // Deadlines of clients are looked at in every fifth tick.
    for _ in 0..<5 { receive(.tick) }
  }

  // MARK: - What the turn has brought

  /// Requests that go into the log.
  func takeProposals() throws -> [(id: UInt64, envelope: InternalRequestEnvelope, data: Bytes)] {
    services.flushPipeline()
    return try member.takeRaftInputs().flatMap { input in
      guard case .propose(let ids, let payloads) = input else { return [] as [(UInt64, Bytes)] }
      return Array(zip(ids, payloads))
    }.map { id, data in
      guard case .request(let envelope) = try EntryPayload(data) else { throw UnexpectedEntry() }
      return (id, envelope, data)
    }
  }

  struct UnexpectedEntry: Error {}

  /// Ids under which Raft is asked for the index of linearizable reads.
  func takeReadIndexes() -> [UInt64] {
    services.flushPipeline()
    return member.takeRaftInputs().compactMap { input in
      if case .readIndex(let id) = input { id } else { nil }
    }
  }

  /// Raft confirms a round of linearizable reads.
  func confirm(_ id: UInt64, at index: LogIndex = 10) {
    receive(.reads([RaftCore.ReadState(context: id.bigEndianBytes, index: index)]))
  }

  /// As if a quorum had just confirmed a round.
  func confirmLeadership() { pipeline.reads.leaderConfirmedAt = member.now }

  func takeReads() -> [(read: StoreRead, atLeast: LogIndex)] {
    services.flushPipeline()
    return member.takeStoreInputs().flatMap { input in
      guard case .read(let reads, let index) = input else { return [] as [(StoreRead, LogIndex)] }
      return reads.map { ($0, index) }
    }
  }

  /// The first watch stream that the store is asked to open.
  func takeWatchStream() -> UInt64? {
    services.flushPipeline()
    for case .watch(let commands) in member.takeStoreInputs() {
      for case .open(let id, _) in commands { return id }
    }
    return nil
  }

  func answer(_ id: UInt64, _ message: some SwiftProtobuf.Message) throws {
    receive(.replies([StoreReply(id: id, outcome: .message(try message.serializedBytes()))]))
  }
}
