import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// Holds etcd's services, and routes each call to the service of its method.
///
/// It usually belongs to a ``ClientServer``, but does not depend on sockets or threads.
final class Services {
  let pipeline: RequestPipeline
  let kv: KVService
  let watch: WatchService
  let lease: LeaseService
  let cluster: ClusterService
  let downgrades: DowngradeRequests
  let maintenance: MaintenanceService
  let users: AuthService
  let logins: Logins
  let concurrency: ConcurrencyCalls
  let health = HealthService()
  let gauges: StateGauges
  let workerResults: WorkerResults
  /// The steps that wait for a peer's response to a relayed call, by request ID.
  var relayedPosts: [UInt64: (_ status: Int?, _ body: Bytes) -> Void] = [:]

  /// Which of the member's servers this is (``ServerInboxes``).
  let number: Int
  private(set) var isShuttingDown = false
  private var ticks = 0
  private var leaderlessTicks = 0
  /// Calls that require a leader, and have arrived while ``isElectionYoung``.
  private var awaitingLeader: [Call] = []
  /// The last term in which this member has known a leader.
  private var ledTerm: Term = 0

  let auth: ServerAuth

  init(_ pipeline: RequestPipeline, number: Int = 0, inbox: Inbox<ServerInput>, auth: ServerAuth) {
    self.pipeline = pipeline
    self.number = number
    self.auth = auth
    kv = KVService(pipeline: pipeline)
    watch = WatchService(pipeline)
    lease = LeaseService(pipeline)
    cluster = ClusterService(pipeline: pipeline, gate: MembershipGate(pipeline, inbox: inbox))
    downgrades = DowngradeRequests(pipeline: pipeline)
    maintenance = MaintenanceService(pipeline)
    workerResults = WorkerResults(pipeline.member, inbox: inbox)
    let passwords = PasswordJobs(pipeline, workers: auth.workers, results: workerResults)
    users = AuthService(pipeline: pipeline, passwords: passwords, bcryptCost: auth.bcryptCost)
    logins = Logins(pipeline, passwords: passwords, provider: auth.provider)
    concurrency = ConcurrencyCalls(pipeline, watch)
    gauges = StateGauges(pipeline)
  }

  // MARK: - Events of calls

  func started(_ rpc: ServerCall, on connection: ClientConnection?) {
    guard let method = APIMethod(rawValue: rpc.route) else {
      return rpc.finish(APIMethod.unknown(path: rpc.path))
    }
    // A client that has not received the GOAWAY yet retries the call at another member.
    if isShuttingDown, method.mayLast, rpc.handBack() { return }
    let call = Call(rpc, method, on: connection, pipeline)
    rpc.userData = call
    call.countStart()
    if let tracer = pipeline.tracer {
      call.trace = tracer.sample(
        traceparent: rpc.metadata("traceparent"), tracestate: rpc.metadata("tracestate"))
    }
    let client =
      connection?.profile(of: rpc, pipeline.member.metrics.server.clientRequests)
      ?? ClientProfile(rpc.fields, pipeline.member.metrics.server.clientRequests)
    client.count(method)
    (call.showsToken, call.isRelayed) = (client.showsToken, client.isRelayed)
    if let refusal = refusal(of: call, by: client) {
      guard refusal == GRPCStatus(.noLeader), isElectionYoung else { return call.finish(refusal) }
      call.isParked = true
      awaitingLeader.append(call)
    }
    switch method {
    case .watch: call.observer = watch.open(call)
    case .leaseKeepAlive: lease.openKeepAlive(call)
    default: break
    }
  }

  /// What etcd's interceptors refuse, in their order.
  private func refusal(of call: Call, by client: ClientProfile) -> GRPCStatus? {
    if isShuttingDown, call.method.mayLast { return GRPCStatus(.stopped) }
    if let deadline = call.deadline, deadline <= pipeline.member.host.now {
      return GRPCStatus(.deadlineExceeded)
    }
    // A unary call is checked when its message arrives.
    if call.method.isStream, !call.method.isForLearners, pipeline.member.isRefusingLearner {
      return GRPCStatus(.learnerUnsupported)
    }
    if call.method.properties.service == .health { return nil }
    if !client.hasValidVersion { return GRPCStatus(.invalidClientAPIVersion) }
    if pipeline.member.isBacklogged { return GRPCStatus(.tooManyRequests) }
    if client.requiresLeader, pipeline.member.leader == 0 { return GRPCStatus(.noLeader) }
    return nil
  }

  func received(_ rpc: ServerCall, _ message: UnsafeRawBufferPointer) {
    guard let call = rpc.userData as? Call, !rpc.isFinished else { return }
    guard call.method.isBidirectional || !call.hasRequest else {
      return call.fail(EtcdError(.internal, "grpc: a unary call takes one message"))
    }
    call.countReceived(bytes: message.count)
    if let schema = call.method.properties.entry?.schema, !schema.isCanonical(message) {
      return encodeAgain(message, as: schema, for: call)
    }
    route(call, message)
  }

  /// This happens on arrival, so that every check sees the very bytes that the members will apply.
  @inline(never)
  private func encodeAgain(
    _ message: UnsafeRawBufferPointer, as schema: RequestSchema, for call: Call
  ) {
    do {
      try schema.canonical(message).withUnsafeBytes { route(call, $0) }
    } catch {
      noteRequest(of: call, message)
      call.audit?.identifyCaller(of: call)
      call.fail(.undecodable(error))
    }
  }

  @inline(__always)
  private func noteRequest(of call: Call, _ message: UnsafeRawBufferPointer) {
    guard !call.hasRequest else { return }
    if pipeline.audit != nil || call.method.concernsAccess {
      call.audit = CallAudit(call.method, message)
    }
    call.hasRequest = true
    call.begin(.serve)
  }

  @inline(__always)
  private func route(_ call: Call, _ message: UnsafeRawBufferPointer) {
    noteRequest(of: call, message)
    call.trace?.received(message, by: call)
    guard call.method.mayWriteKeys else { return accept(call, message) }
    guard let write = pipeline.writes.arrived(call, message) else { return }
    accept(call, message)
    pipeline.writes.keepOrder(of: write, call, message)
  }

  private func accept(_ call: Call, _ message: UnsafeRawBufferPointer) {
    if call.isParked {
      let message = Bytes(message)
      call.behindParked.append(message)
      call.remember(message)
      call.begin(.election)
    } else {
      serve(call, message)
    }
  }

  func serve(_ call: Call, _ message: UnsafeRawBufferPointer) {
    call.audit?.identifyCaller(of: call)
    do {
      if pipeline.member.isRefusingLearner, !call.method.isForLearners {
        throw EtcdError.learnerUnsupported
      }
      if pipeline.member.storeStatus.auth.isEnabled {
        try admit(call)
        if needsNewestUsers(call) { throw TokenPending() }
      } else if call.showsToken, !call.hasCaughtUp {
        // A token suggests that authentication was enabled by an entry that is not applied here
        // yet.
        throw TokenPending()
      }
      try dispatch(call, message)
    } catch is TokenPending {
      refuse(call, message, .invalidAuthToken)
    } catch let error as EtcdError {
      // A learner may have been promoted. Without a leader there is nobody to catch up with.
      let mayChange =
        error == .learnerUnsupported && pipeline.member.leader != 0 && !call.method.isStream
      if mayChange { refuse(call, message, error) } else { call.fail(error) }
    } catch let error as KVError {
      call.fail(EtcdError(error))
    } catch {
      if let api = call.method.streamName {
        pipeline.member.metrics.network.serverStreamFailures.series("receive", api).increment()
      }
      call.fail(.undecodable(error))
    }
  }

  func clientFinished(_ rpc: ServerCall) {
    guard let call = rpc.userData as? Call else { return }
    if !call.method.isBidirectional, !call.hasRequest {
      return call.fail(EtcdError(.internal, "grpc: the call has no request message"))
    }
    call.hasClientFinished = true
    if !call.isParked { call.observer?.clientFinished() }
  }

  func cancelled(_ rpc: ServerCall) { (rpc.userData as? Call)?.cancelled() }

  func becameWritable(_ rpc: ServerCall) {
    guard let call = rpc.userData as? Call else { return }
    call.observer?.becameWritable()
    kv.readOn(for: call)
    if call.takesMore { call.resumeReceiving() }
  }

  // MARK: - The member

  /// Sends the requests of this iteration of the event loop.
  func flush() {
    // The process may have been paused since the time was cached.
    if !cluster.gate.changes.isEmpty { pipeline.member.refreshTime() }
    flushPipeline()
    cluster.gate.flush()
  }

  /// Also serves the requests that have waited behind earlier writes to their keys.
  func flushPipeline() {
    while let (call, message) = pipeline.flush() { message.withUnsafeBytes { accept(call, $0) } }
  }

  func handle(_ input: ServerInput) {
    switch input {
    case .replies(let replies): for reply in replies { pipeline.answer(reply) }
    case .watch(let deliveries): watch.deliver(deliveries)
    case .pieces(let answer): kv.received(answer)
    case .reads(let states): for state in states { pipeline.reads.confirmed(state) }
    case .softState(let state): leaderChanged(to: state.leader, term: state.term)
    case .proposalsDropped(let ids, let reason): dropped(ids, reason)
    case .proposalsReturned(let ids): pipeline.writes.returned(ids)
    case .proposalsResumed: pipeline.writes.queue.resume()
    case .deferred(let id): pipeline.pending.deferred(id, for: pipeline.writes.applied(id))
    case .exported(let id, let result): maintenance.exported(id, result)
    case .chunks(let id, let chunks, let isLast):
      maintenance.received(chunks: chunks, of: id, isLast: isLast)
    case .workerFinished(let id): workerResults.finished(id)
    case .peerResponse(let id, let status, let body): answeredByPeer(id, status, body)
    case .forwarded(let request): pipeline.peers.serve(request)
    case .renewals(let request, let leases):
      pipeline.servedRenewals.serve(request, renewing: leases)
    case .promote(let request, let member): cluster.promote(member, forPeer: request)
    case .changeMembership(let change, let index):
      cluster.gate.submit(.automatic(change, checkedAt: index), for: nil) { _ in }
    case .linkChanged(let member, let isActive):
      let hasRun = pipeline.member.storeStatus.membership[id: member]?.clientURLs.isEmpty == false
      pipeline.member.links.changed(
        member, isActive: isActive, hasRun: hasRun, now: pipeline.member.now)
    case .linksCongested(let are): pipeline.writes.queue.window.areLinksCongested = are
    case .spaceAlarmSettled: pipeline.space.alarmSettled()
    case .allMembersRunApus(let isKnown): pipeline.member.allMembersRunApus = isKnown
    case .tokensCountFromEntry(let areThere): logins.countsFromEntry = areThere
    case .propose(let kind, let payload, let done): propose(kind, payload, as: .anonymous, done)
    case .proposeAsRoot(let kind, let payload, let done):
      propose(kind, payload, as: pipeline.callers.root, done)
    case .proposeWithLegacy(let kind, let payload, let legacy, let done):
      pipeline.writes.propose(kind, payload, with: legacy, then: done)
    case .read(let kind, let linearizable, let done):
      // The hash of a large store takes longer than a request may.
      pipeline.reads.read(kind, linearizable ? .linearizable : .local, isLimited: false, then: done)
    case .tick: tick()
    // The ClientServer handles these.
    case .relayed, .serve, .wake: break
    case .shutdown: shutDown()
    }
  }

  private func propose(
    _ kind: InternalRequestEnvelope.Kind, _ payload: Bytes, as caller: AuthCaller,
    _ done: @escaping (StoreReply.Outcome) -> Void
  ) {
    do throws(EtcdError) {
      try pipeline.writes.propose(kind, payload, caller: caller, then: done)
    } catch {
      done(.failure(error))
    }
  }

  private func answeredByPeer(_ id: UInt64, _ status: Int?, _ body: Bytes) {
    if let step = relayedPosts.removeValue(forKey: id) {
      step(status, body)
    } else if !cluster.gate.leaderAnswered(id, status: status, body) {
      pipeline.peers.leaderAnswered(id, status: status, body)
    }
  }

  private func leaderChanged(to leader: MemberID, term: Term) {
    guard pipeline.leaderChanged(to: leader), leader != 0 else { return }
    // After a broken connection, a follower finds the same leader again.
    if number == 0, term > ledTerm { pipeline.member.metrics.server.leaderChangesSeen.increment() }
    (ledTerm, leaderlessTicks) = (term, 0)
    pipeline.reads.leaderChanged()
    maintenance.tick()
    lease.retry(leaderChanged: true)
    endWaitForLeader()
  }

  /// Most elections, and most losses of a connection, are over very soon. That is no reason to tell
  /// clients that there is no leader, which would make Kubernetes list all its objects again.
  private var isElectionYoung: Bool { leaderlessTicks < pipeline.member.settings.electionTicks }

  private func endWaitForLeader(where ends: (Call) -> Bool = { _ in true }) {
    let ending = awaitingLeader.filter(ends)
    awaitingLeader.removeAll(where: ends)
    for call in ending {
      call.isParked = false
      if pipeline.member.leader == 0 { call.fail(.noLeader) } else { serveBehind(call) }
    }
  }

  private func dropped(_ ids: [UInt64], _ reason: RaftCore.DropReason) {
    for id in ids where !cluster.gate.dropped(id, reason) {
      pipeline.member.metrics.server.proposalsFailed.increment()
      let error: EtcdError = reason == .overloaded ? .tooManyRequests : .timeout
      pipeline.writes.dropped(id, error)
    }
  }

  /// One heartbeat interval has passed.
  private func tick() {
    ticks += 1
    let now = pipeline.member.now
    pipeline.tick()
    // Most clients enforce their own deadlines. This handles the others.
    if ticks % 5 == 0 { pipeline.pending.endOverdue() }
    watch.tick()
    leaderlessTicks = pipeline.member.leader == 0 ? leaderlessTicks + 1 : 0
    // A stream that has just come from a dead member gets as long as those that were open here.
    // etcd admits it too, because it notices the loss of its leader only after a timeout.
    if !isElectionYoung { endWaitForLeader(where: { isShuttingDown || !$0.method.isStream }) }
    // New calls that need a leader are refused meanwhile, so not every tick has to look for them.
    if leaderlessTicks > 0,
      leaderlessTicks.isMultiple(of: 3 * pipeline.member.settings.electionTicks)
    {
      endWaitForLeader()
      watch.endLeaderless()
      lease.endLeaderless()
      concurrency.endLeaderlessObservers()
    }
    maintenance.tick()
    lease.retry()
    concurrency.tick()
    // A call that was still entering its queue has begun to wait by now.
    if isShuttingDown { concurrency.shutDown() }
    guard ticks % 10 == 0 else { return }
    auth.tokens.change { $0.expire(now: now) }
    gauges.update()
  }

  /// Refuses new streams and ends the open ones. Unary calls may finish.
  private func shutDown() {
    guard !isShuttingDown else { return }
    isShuttingDown = true
    pipeline.writes.queue.shutDown()
    watch.shutDown()
    lease.shutDown()
    concurrency.shutDown()
  }
}
