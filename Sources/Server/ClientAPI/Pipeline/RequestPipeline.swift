import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import RaftActor
import StoreActor

/// The stages through which the services of one client server reach the rest of the member.
///
/// The stages collect the requests of one event loop iteration, and ``flush()`` sends them in
/// batches. Each stage uses only those that are declared before it. All are confined to the
/// server's thread.
final class RequestPipeline {
  let session: GRPCServerConfiguration
  let loop: any TurnExecutor
  let requestTimes: RequestTimes
  let load: LoadRecorder
  let audit: AuditSettings?
  let tracer: Tracer?
  var txnDecoder = TxnDecoder()
  /// The bytes of this iteration's messages, which spares each of them an atomic addition.
  // Exclusivity checks are off, because every request uses this. It is changed in one step.
  @exclusivity(unchecked) var receivedBytes = 0

  let admission: AdmissionController
  let member: MemberView
  let callers: Callers
  let legacyCalls = LegacyCallGuard()
  let store: StoreBatches
  let pending: PendingRequests
  let reads: Reads
  let space: SpaceGate
  let writes: Writes
  let leaseReads: LeaseReads
  let peers: PeerRequests
  let forwardedRenewals: ForwardedRenewals
  let servedRenewals: ServedRenewals

  /// - Parameters:
  ///   - number: which of the member's servers this is, from 0 on (``ServerInboxes``).
  ///   - startedAt: ``WallClock``, for ids.
  init(
    number: Int = 0, settings: ServerSettings, loop: any TurnExecutor, host: any ServerHost,
    auth: ServerAuth, metrics: MemberMetrics, log: EtcdLogger, startedAt: Duration
  ) {
    session = GRPCServerConfiguration(settings)
    self.loop = loop
    audit = settings.audit
    tracer = settings.spans.map { Tracer($0) }
    requestTimes = RequestTimes(metrics.server)
    load = LoadRecorder(host.load, seed: settings.member &+ UInt64(number))
    admission = AdmissionController(settings: settings, metrics: metrics.clients)
    member = MemberView(
      settings: settings, host: host, metrics: metrics, log: log,
      ids: RequestIDGenerator(member: settings.member, startedAt: startedAt, origin: number))
    callers = Callers(member, auth)
    store = StoreBatches(member)
    pending = PendingRequests(member, store)
    reads = Reads(member, callers, store, pending)
    space = SpaceGate(member)
    writes = Writes(member, callers, reads)
    leaseReads = LeaseReads(member, pending, reads)
    peers = PeerRequests(member, pending, reads, leaseReads)
    forwardedRenewals = ForwardedRenewals(member, pending, peers)
    servedRenewals = ServedRenewals(member, leaseReads)
  }

  func answer(_ reply: StoreReply) {
    guard let waiter = writes.applied(reply.id) ?? pending.waiting.take(reply.id)?.waiter else {
      return
    }
    pending.answer(reply, to: waiter)
  }

  /// Sends the requests of this event loop iteration to Raft, the store and the leader.
  ///
  /// - Returns: a request to serve first; see ``Writes/flush()``.
  func flush() -> UnblockedRequest? {
    leaseReads.flush()
    forwardedRenewals.flush()
    if let request = writes.flush() { return request }
    reads.flush()
    store.flush()
    if receivedBytes > 0 {
      member.metrics.network.clientReceivedBytes.increment(by: UInt64(receivedBytes))
      receivedBytes = 0
    }
    return nil
  }

  /// One heartbeat interval has passed.
  func tick() {
    leaseReads.tick()
    servedRenewals.tick()
    writes.tick()
    pending.tick()
    reads.tick()
    if leaseReads.shouldConfirmLeadership { reads.askForRound() }
    store.tick()
  }

  /// The leader, the term or this member's role has changed. Requests that were sent to the
  /// previous leader may never be answered, so they must not hold up new ones.
  ///
  /// - Returns: whether another member leads than before, or none.
  func leaderChanged(to leader: MemberID) -> Bool {
    let isAnother = member.leaderChanged(to: leader)
    if leader != 0 { writes.queue.leaderChanged() }
    writes.queue.updateSteps()
    reads.updateSteps()
    forwardedRenewals.recall()
    return isAnother
  }
}
