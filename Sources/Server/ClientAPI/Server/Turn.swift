import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// The request pipeline that services use. It collects the requests of one event loop iteration (a
/// turn), and sends them as one batch to Raft and one to the store. It also caches the time and the
/// member's status.
///
/// One object serves all iterations, and tracks the requests that wait for a result. It is confined
/// to the server's thread.
final class Turn {
  let settings: ServerSettings
  let session: GRPCServerConfiguration
  let loop: any TurnExecutor
  let host: any ServerHost
  let raft: Inbox<RaftInput>
  let store: Inbox<StoreInput>
  let streamer: Inbox<StreamerInput>
  let metrics: MemberMetrics
  let log: EtcdLogger
  let requestTimes: RequestTimes

  // Exclusivity checks of the marked properties are off, because every call uses them. This is safe
  // because each access is a single read, assignment or append.
  /// The cached time, which saves reading the clock for each call of a batch.
  private(set) var now: Instant
  /// The time at which a request that begins now times out.
  private(set) var deadline: Instant
  private(set) var raftStatus: RaftCore.Status
  private(set) var storeStatus: StoreStatus
  private var wasLearner: Bool
  /// 0 if there is none.
  private(set) var leader: MemberID = 0
  /// When this member became leader, if it is.
  private var electedAt: Instant?
  var links = LinkTimes()

  var ids: RequestIDGenerator
  @exclusivity(unchecked) var waiting = WaitingCalls()
  @exclusivity(unchecked) var proposals: (ids: [UInt64], payloads: [Bytes]) = ([], [])
  @exclusivity(unchecked) var reads = ReadBatches()
  @exclusivity(unchecked) var watchCommands: [WatchCommand] = []
  @exclusivity(unchecked) var readRounds: ReadCoordinator
  /// Whether a read was served from local state since the last tick.
  var hasReadLocally = false
  @exclusivity(unchecked) var renewals: OpenRenewals
  var forwarded = ForwardedRenewals()
  /// Batches of keepalives from followers, as long as they may be unanswered.
  var servedBatches: [ServedBatch] = []
  /// When the last confirmed ReadIndex round was asked for. No newer leader existed at that time.
  var leaderConfirmedAt: Instant?
  let admission: AdmissionController
  let quotas: QuotaGate
  let load: LoadRecorder
  /// Refused requests, which fail once the NOSPACE alarm is raised.
  var refusedForSpace: [Waiter] = []
  var authenticator: Authenticator

  /// - Parameters:
  ///   - number: which of the member's servers this is, from 0 on (``ServerInboxes``).
  ///   - startedAt: ``WallClock``, for ids.
  init(
    number: Int = 0, settings: ServerSettings, loop: any TurnExecutor, host: any ServerHost,
    auth: ServerAuth, metrics: MemberMetrics, log: EtcdLogger, startedAt: Duration
  ) {
    self.settings = settings
    session = GRPCServerConfiguration(settings)
    self.loop = loop
    self.host = host
    raft = host.raft
    store = host.store
    streamer = host.streamer
    self.metrics = metrics
    self.log = log
    requestTimes = RequestTimes(metrics.server)
    now = host.now
    deadline = now + settings.requestTimeout
    raftStatus = host.raftStatus
    storeStatus = host.storeStatus
    wasLearner = storeStatus.membership.isLearner(settings.member)
    ids = RequestIDGenerator(
      member: settings.member, startedAt: startedAt, origin: number)
    admission = AdmissionController(settings: settings, metrics: metrics.clients)
    quotas = QuotaGate(host.quotas, memory: settings.memory)
    load = LoadRecorder(host.load, seed: settings.member &+ UInt64(number))
    renewals = OpenRenewals(tickInterval: settings.tickInterval)
    readRounds = ReadCoordinator(giveUpAfter: settings.requestTimeout)
    authenticator = Authenticator(auth)
  }

  // MARK: - State of the member

  var isLeader: Bool { leader == settings.member }

  /// A learner refreshes its status on each check, because this server is not notified of a
  /// promotion that its clients may already know of.
  var isLearner: Bool {
    if wasLearner { refreshStatus() }
    return wasLearner
  }

  /// Whether a commit of the store has been waiting for its disk for longer than a request may take.
  var isStoreStalled: Bool {
    settings.tickInterval * storeStatus.commitWaitTicks >= settings.requestTimeout
  }

  func refreshTime() {
    now = host.now
    deadline = now + settings.requestTimeout
  }

  func refreshStatus() {
    raftStatus = host.raftStatus
    storeStatus = host.storeStatus
    wasLearner = storeStatus.membership.isLearner(settings.member)
    admission.observe(
      commit: raftStatus.commit, applied: storeStatus.applied,
      isStoreFull: storeStatus.isWriteBufferFull,
      isBacklogged: store.isBacklogged || streamer.isBacklogged || storeStatus.isBackendBacklogged)
  }

  /// The leader, the term or this member's role has changed. Requests that were sent to the
  /// previous leader may never be answered, so they must not hold up new ones.
  ///
  /// - Returns: whether another member leads than before, or none.
  func leaderChanged(to leader: MemberID) -> Bool {
    let isAnother = leader != self.leader
    if isAnother {
      self.leader = leader
      electedAt = isLeader ? now : nil
      admission.leaderChanged()
    }
    if leader != 0 { waiting.releaseWindow(proposedThrough: now) }
    recallForwardedRenewals()
    return isAnother
  }

  func header() -> Etcdserverpb_ResponseHeader {
    .with {
      $0.clusterID = settings.cluster
      $0.memberID = settings.member
      $0.revision = storeStatus.revision
      $0.raftTerm = storeStatus.appliedTerm
    }
  }

  func encoder(term: Term) -> ResponseEncoder {
    ResponseEncoder(clusterID: settings.cluster, memberID: settings.member, raftTerm: term)
  }

  var timeoutCause: TimeoutCause {
    TimeoutCause(
      member: settings.member, leader: leader,
      voters: storeStatus.membership.members.filter { !$0.isLearner }.map(\.id), links: links,
      electedAt: electedAt, electionTimeout: settings.electionTimeout)
  }

  // MARK: - End of an iteration

  /// Sends the requests of this event loop iteration to Raft and the store.
  func end() {
    if renewals.hasUnsent { answerUnsentRenewals() }
    if forwarded.hasUnsent { sendRenewalsToLeader() }
    quotas.resume()
    if admission.hasQueuedWrites { dequeueWrites(evenIfFull: false) }
    admission.dequeueUploads(now: now)
    if !proposals.ids.isEmpty {
      raft.send(.propose(ids: proposals.ids, payloads: proposals.payloads))
      proposals = ([], [])
    }
    if readRounds.wantsRound {
      let id = ids.next()
      readRounds.begin(id: id, now: now)
      raft.send(.readIndex(id: id))
    }
    sendUnconfirmedReads()
    guard !watchCommands.isEmpty else { return }
    store.send(.watch(watchCommands))
    watchCommands = []
  }

  /// Sends the reads that need no confirmation from Raft.
  func sendUnconfirmedReads() {
    if !reads.local.isEmpty {
      store.send(.read(reads.local, atLeast: 0))
      reads.local = []
      hasReadLocally = true
    }
    if !reads.ofLeases.isEmpty || !reads.renewals.isEmpty { sendReadsOfLeases() }
  }

  /// Lease reads wait until the commit index is applied, so that they reflect any lease change that
  /// another member has acknowledged to a client.
  private func sendReadsOfLeases() {
    // Avoid the cached status: while this member's disk lags, no message arrives to refresh it.
    let raft = host.raftStatus
    if !reads.ofLeases.isEmpty { store.send(.read(reads.ofLeases, atLeast: raft.commit)) }
    if !reads.renewals.isEmpty {
      store.send(.read(reads.renewals, atLeast: raft.commit - raft.keyWritesAhead))
    }
    (reads.ofLeases, reads.renewals) = ([], [])
  }
}

/// Reads that are on their way to the store without asking Raft.
struct ReadBatches {
  var local: [StoreRead] = []
  var ofLeases: [StoreRead] = []
  /// Keepalives whose result does not depend on the lease's keys.
  var renewals: [StoreRead] = []
}
