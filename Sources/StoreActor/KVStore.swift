public import ApusActors
public import ApusBase
public import ApusScheduling
import EtcdAPI
import RaftActor
import Synchronization

/// The actor that holds the replicated state: applies the log, answers reads, feeds watchers.
///
/// Lives on the STORE thread. Applying never writes to disk: values go to a buffer that the
/// BACKEND thread commits, and the WAL covers what is not committed yet. Applying may read LMDB and
/// so wait for a page, for example in a put with a lease or `prev_kv`. Long work (ranges, hashes,
/// compaction, catching up watchers) is done in slices between batches.
///
/// What can be understood alone is a type of its own: ``StateMachine``, ``WatchHub``, ``ReadLines``, ``LongReadTurns``, ``SpaceQuota``. This one is
/// large as it joins them in the one order that all of them have to agree on; files go by subject.
public actor KVStore {
  public struct Settings: Sendable {
    /// Bytes beyond which this member raises the NOSPACE alarm; nil = no quota.
    public var quotaBytes: Int64?
    public var spacePolicy = SpacePolicy.manual
    /// The time by which a new leader extends all leases.
    public var electionTimeout: Duration
    public var fragmentBytes: Int
    /// Rounds of progress notifications, in ticks.
    public var progressTicks: Int
    /// The time beyond which applying a batch is reported as slow.
    public var slowApply: Duration
    /// Records that compaction removes in one slice.
    public var compactionBatch: Int
    /// The pause between two slices. Without one, compaction yields only to work that is waiting.
    public var compactionPause: Duration?
    public var memory = MemoryBudget()
    /// The most that a commit is put off: ticks, and entries applied.
    public var commitTicks = 1
    public var commitEntries: UInt64 = 10_000

    public init(
      quotaBytes: Int64?, electionTimeout: Duration, fragmentBytes: Int,
      progressTicks: Int, slowApply: Duration, compactionBatch: Int
    ) {
      self.compactionBatch = compactionBatch
      self.slowApply = slowApply
      self.quotaBytes = quotaBytes
      self.electionTimeout = electionTimeout
      self.fragmentBytes = fragmentBytes
      self.progressTicks = progressTicks
    }
  }

  /// A buffer of this size is committed without waiting for the next tick.
  static let commitBytes = 8 << 20
  /// One of this size is committed with the next tick: the log's syncs wait for as long as a commit keeps the disk busy.
  static let earlyCommitBytes = 256 << 10
  /// Unfinished commits beyond which new buffers are not sealed: the disk is the bottleneck.
  static let commitsInFlight = 2
  /// What a follower with a full disk keeps in memory.
  static let waitingBytesMax = 256 << 20
  /// The time after which the first answers of a batch leave while others are still being made: sending
  /// them is work for another thread.
  static let repliesHeldMax: Duration = .microseconds(250)

  private nonisolated let executor: any ActorExecutor
  public nonisolated var unownedExecutor: UnownedSerialExecutor {
    executor.asUnownedSerialExecutor()
  }

  public nonisolated let inbox: Inbox<StoreInput>
  private nonisolated let sharedStatus: Mutex<StoreStatus>
  /// The state as of the last batch. Any thread.
  public nonisolated var status: StoreStatus { sharedStatus.withLock { $0 } }
  public nonisolated let leases: SharedLeases

  public nonisolated let settings: Settings
  /// What leases count down by.
  let clock: @Sendable () -> Instant
  let backend: Backend
  let backendInbox: Inbox<BackendInput>
  let host: any StoreHost
  let tokens: SharedTokens
  // Unchecked exclusivity: run-time checks of these cost a twentieth of an entry. They are values that know
  // nothing of this actor, so that no access to one can lead to another.
  @exclusivity(unchecked) var machine: StateMachine<DiskRecords>
  @exclusivity(unchecked) var hub: WatchHub
  var watchEncoder: WatchResponseEncoder
  @exclusivity(unchecked) var output = ApplyOutput()
  /// Replies of the batch under way.
  @exclusivity(unchecked) var replies = StoreReplies()
  var role: RaftCore.SoftState

  /// Reads that wait for an entry, by arrival.
  var waitingReads: [WaitingReads] = []
  var readLines = ReadLines()
  /// Reads that were given up in the batch under way.
  private var endedReads: Set<UInt64> = []
  /// Reads with large responses that wait until clients have taken earlier ones.
  var readsAwaitingMemory = ReadLines()
  var longReads: LongReadTurns
  /// Pinned reads that a compaction waits for.
  var overtakenReads: Set<UInt64> = []
  /// Keepalives of expired leases: answered when the revocation is applied.
  var expiring: [(id: UInt64, lease: LeaseID)] = []
  /// Keepalives that wait for a checkpoint of their lease to be taken back.
  var awaitingCheckpoint: [(id: UInt64, lease: LeaseID)] = []
  /// Callers of physical compactions, with the replies they wait for.
  var compactionWaiters: [(revision: Int64, reply: StoreReply)] = []
  var compactionUnderWay = false
  /// Between two slices; ended by an input.
  var compactionPauses = false
  /// The compaction's last buffer, until it is in the file.
  var compactionCommit: UInt64?
  /// How many records had been removed when that was sealed.
  var removedAtCommit: UInt64 = 0
  /// The last one whose end was stored and told.
  var reportedCompactRevision: Int64
  var compactionHashes: CompactionHashes
  /// Replies that are due once a buffer is in the file.
  var uncommittedReplies: [(buffer: UInt64, reply: StoreReply)] = []
  /// When the compaction under way was accepted, and the records removed until then.
  var compactionBegan: (at: Instant, removed: UInt64) = (.zero, 0)
  /// Defragmentations to be begun after the compaction under way.
  var waitingDefragments: [UInt64] = []

  var damage = DamageWatch()

  var quota: SpaceQuota
  var freeSpace = FreeSpace()
  /// A defragmentation that nobody has asked for is under way.
  var givesBackSpace = false
  /// Up to the batch under way, and when the last compaction was accepted.
  var writtenBefore: Int64 = 0
  var writtenAtCompaction: Int64 = 0

  /// Sealed buffers whose commit is not reported yet, oldest first.
  var committing: [SealedBuffer] = []
  var retryCommitsAtTick: Int?
  var spaceWarningDue = 0
  var sealedIndex: LogIndex
  var lastSealTick = 0
  var snapshotRequests: [UInt64: (MemberID, Snapshot)] = [:]
  /// Below the ids of calls, which have the time in them.
  var nextExport: UInt64 = 0
  var installing: (snapshot: Snapshot, path: String)?
  /// A newer snapshot that arrived meanwhile.
  var installNext: (snapshot: Snapshot, path: String)?
  /// Entries were applied since the last report to Raft, and the report may wait no longer.
  private var reportsApplied = false
  private var reportIsDue = false
  var ticks = 0
  var workIsDue = false
  /// The process is about to end: nothing more is begun.
  var isEnding = false
  /// The term whose first entry has to be applied before leases count down here.
  var promotesAtTerm: Term?

  public init(
    machine: sending StateMachine<DiskRecords>, backend: Backend,
    inbox: Inbox<StoreInput> = makeInbox(), backendInbox: Inbox<BackendInput>, settings: Settings,
    executor: any ActorExecutor, tokens: SharedTokens, host: any StoreHost,
    clock: @escaping @Sendable () -> Instant = { Instant.now }
  ) {
    self.clock = clock
    self.inbox = inbox
    leases = SharedLeases(clock: clock)
    leases.replaceAll(from: machine.lessor, term: 0)
    self.machine = machine
    self.backend = backend
    self.backendInbox = backendInbox
    self.settings = settings
    longReads = LongReadTurns(responses: settings.memory.responses)
    quota = SpaceQuota(policy: settings.spacePolicy, bytes: settings.quotaBytes)
    self.executor = executor
    self.host = host
    self.tokens = tokens
    hub = WatchHub(
      currentRevision: machine.kv.currentRevision, compactRevision: machine.kv.compactRevision)
    watchEncoder = WatchResponseEncoder(
      cluster: machine.settings.cluster, member: machine.settings.member,
      fragmentBytes: settings.fragmentBytes)
    role = RaftCore.SoftState(role: .follower, leader: 0, term: 0)
    sealedIndex = machine.applied
    compactionUnderWay = machine.kv.finishedCompactRevision < machine.kv.compactRevision
    reportedCompactRevision = machine.kv.finishedCompactRevision
    compactionHashes = CompactionHashes(resuming: machine.kv, backend)
    compactionBegan = (Instant.now, 0)
    sharedStatus = Mutex(Self.status(&self.machine, backend, &hub, compactionHashes.taken, quota))
  }

  /// For whoever has to know the inbox before there is a store.
  public static func makeInbox() -> Inbox<StoreInput> { Inbox(name: "store") }

  public nonisolated func start() {
    inbox.connect(to: executor) { [weak self] batch in
      self?.assumeIsolated { $0.receive(&batch) }
    }
    inbox.send(.work)
  }

  private func receive(_ batch: inout ContiguousArray<StoreInput>) {
    var appliedBefore = machine.applied
    for input in batch { handle(input) }
    serveWaitingReads()
    if !endedReads.isEmpty { dropEndedReads() }
    finishBatch(appliedBefore: &appliedBefore)
  }

  private func handle(_ input: StoreInput) {
    switch input {
    case .apply(let entries): apply(entries)
    case .read(let reads, let atLeast):
      if atLeast <= machine.applied {
        serve(reads)
      } else {
        waitingReads.append(WaitingReads(reads: reads, atLeast: atLeast))
      }
    case .watch(let commands): for command in commands { handle(command) }
    case .tick: tick()
    case .role(let state): roleChanged(state)
    case .backend(let report): handle(report)
    case .makeSnapshot(let member): makeSnapshot(for: member)
    case .exportSnapshot(let id): exportSnapshot(id: id, isPortable: true)
    case .exportForBackup: exportSnapshot(id: Self.backupExport, isPortable: false)
    case .defragment(let id): defragment(id)
    case .hash(let id):
      seal()
      backendInbox.send(.hash(id: id))
    case .install(let snapshot, let path): install(snapshot, path: path)
    case .work: work()
    case .compactionPauseEnded: compactionPauses = false
    case .flush:
      isEnding = true
      seal()
    case .continueRead(let id): continueRead(id: id)
    case .endRead(let id): endedReads.insert(id)
    }
  }

  /// Together, as a client that goes may leave thousands.
  private func dropEndedReads() {
    readLines.remove(endedReads)
    readsAwaitingMemory.remove(endedReads)
    for id in endedReads.sorted() { endLongRead(id) }
    endedReads = []
  }

  private func finishBatch(appliedBefore: inout LogIndex) {
    deliverOutput()
    if machine.applied != appliedBefore { reportsApplied = true }
    // A follower's Raft needs to know now and then; waking it for each batch costs more than that.
    if reportsApplied, role.role == .leader || role.leader == 0 || reportIsDue {
      reportsApplied = false
      host.applied(machine.applied)
    }
    reportIsDue = false
    if machine.kv.store.buffers.pendingBytes > Self.commitBytes
      || machine.applied >= sealedIndex + settings.commitEntries
    {
      sealIfIdle()
    }
    scheduleWork()
  }

  /// Sends what there is so far if it has been kept for long enough.
  private func deliverOutput(since last: inout Instant, now: Instant) {
    guard now - last >= Self.repliesHeldMax, !replies.isEmpty else { return }
    last = now
    deliverOutput()
  }

  /// Sends the answers and events that there are so far.
  private func deliverOutput() {
    let events = hub.hasOutput ? takeIntactEvents() : []
    // Whoever gets a reply and asks for the status finds there what the reply says.
    var status = Self.status(&machine, backend, &hub, compactionHashes.taken, quota)
    status.valueDamage = damage.values
    status.isBackendBacklogged = backendInbox.isBacklogged
    sharedStatus.withLock { $0 = status }
    if !replies.isEmpty {
      if replies.longBytes > 0 {
        replies.permit = SharedPermit(of: settings.memory.responses, bytes: replies.longBytes)
      }
      host.reply(replies)
      replies = StoreReplies(sizedLike: replies)
    }
    // Last, so that a writer does not wait for the watchers of its key.
    if !events.isEmpty { deliver(events) }
  }

  /// Through `inout`, for it would be handed copies of the whole state.
  private static func status(
    _ machine: inout StateMachine<DiskRecords>, _ backend: Backend, _ hub: inout WatchHub,
    _ compactionHashes: [KeyValueHash], _ quota: SpaceQuota
  ) -> StoreStatus {
    let sizes = machine.kv.store.buffers.sizes
    return StoreStatus(
      applied: machine.applied, appliedTerm: machine.appliedTerm,
      revision: machine.kv.currentRevision, compactRevision: machine.kv.compactRevision,
      sizeBytes: sizes.file, sizeInUseBytes: sizes.inUse, space: space(&machine, quota),
      alarms: machine.alarms.alarms, membership: machine.membership, rules: machine.rules,
      auth: machine.auth, leaseCount: machine.lessor.count, keyCount: machine.kv.index.liveCount,
      readViews: backend.openViews,
      watch: hub.statistics, compactionHashes: compactionHashes)
  }

  // MARK: - Applying

  private func apply(_ entries: [Entry]) {
    guard installing == nil else {
      preconditionFailure("entries handed out while a snapshot is being installed")
    }
    let began = clock()
    var (before, repliedAt) = (began, began)
    for (position, entry) in entries.enumerated() {
      if position % Self.prefetchGroup == 0 {
        prefetch(entries[position...].prefix(Self.prefetchGroup))
      }
      let left = quota.left(used: usedBytes)
      do {
        try machine.apply(
          entry, now: before, hasSpace: { cost in left.map { cost < $0 } ?? true }, output: &output)
      } catch {
        host.failed("\(error)")
      }
      let (kind, failure) = (output.kind, output.failure)
      finish(entry)
      // One look at the clock per entry: the end of one is the beginning of the next.
      let after = clock()
      if let kind { host.applyTook(kind, failure == nil, after - before) }
      if after - before > settings.slowApply {
        host.measured(
          .slowApply(
            took: after - before, request: RequestText.entry(entry), failure: failure))
      }
      before = after
      deliverOutput(since: &repliedAt, now: after)
    }
    host.applied(entries, revision: machine.kv.currentRevision, began: began)
    host.measured(.applied(takeCounts()))
  }

  /// Sees to what an entry left to do, in the step that makes it readable.
  private func finish(_ entry: Entry) {
    if entry.data.count >= EntryPlaces.longBytes {
      machine.kv.store.buffers.noteOrigin(entry, ofLast: output.effects.changes.count)
    }
    for write in output.writes {
      if let value = write.value {
        machine.kv.store.buffers.put(write.bucket, write.key, value)
      } else {
        machine.kv.store.buffers.delete(write.bucket, write.key)
      }
    }
    if !output.effects.changes.isEmpty, !hub.pass(machine.kv.currentRevision) { notifyWatchers() }
    if let change = output.configurationChange {
      host.configurationApplied(change, entry.index)
    }
    // Tokens are known before the entry that changed them counts as applied.
    if let event = output.tokenEvent { tokens.apply(event, now: .now) }
    if output.membershipChanged { host.membershipChanged(machine.membership) }
    if output.exceedsQuota { raiseNoSpace() }
    if let compaction = output.compacted { compactionAccepted(compaction) }
    if output.waitsForCompaction, let reply = output.replies.popLast() {
      replyAfterCompaction(reply)
    }
    if !output.changedLeases.isEmpty { share(output.changedLeases) }
    if let revoked = output.revokedLease { answerExpired(revoked) }
    if !output.clearedCheckpoints.isEmpty { renewCheckpointed(output.clearedCheckpoints) }
    if let deferred = output.deferred { answerLater(deferred) }
    replies += output.replies
    if promotesAtTerm == entry.term { promoteLessor() }
    output.removeAll()
  }

  /// Apart from the rest: what the closure refers to is counted in and out wherever it stands.
  private func notifyWatchers() {
    hub.notify(output.effects.changes, revision: machine.kv.currentRevision) { change in
      machine.kv.previousKeyValue(of: change.key, before: change.revision.main)
    }
  }

  // MARK: - Work in slices

  /// Gives each kind of long work one slice. Work that remains queues up behind the inputs that have
  /// arrived meanwhile, so it yields to requests that are waiting, and never sleeps in case one comes.
  private func work() {
    workIsDue = false
    guard !isEnding else { return }
    serveReadLines()
    compactSlice()
    advanceLongReads()
    catchUpWatchers()
  }

  private func scheduleWork() {
    let hasWork =
      hasQueuedReads || hasCompactionWork || longReads.hasReady || hub.hasUnsynced && hubHasWork
    guard hasWork, !workIsDue, !isEnding else { return }
    workIsDue = true
    inbox.send(.work)
  }

  /// Set when the last catch-up pass found watchers that could take events.
  var hubHasWork = true

  private func tick() {
    ticks += 1
    reportIsDue = true
    checkForDamage()
    retryCommits()
    let isWorthIt =
      committing.isEmpty && machine.kv.store.buffers.pendingBytes > Self.earlyCommitBytes
    if isWorthIt || ticks >= lastSealTick + settings.commitTicks { sealIfIdle() }
    hubHasWork = true
    if settings.progressTicks > 0, ticks % settings.progressTicks == 0 { hub.progressTick() }
    if ticks % 5 == 0 {
      proposeRevocations()
      proposeCheckpoints()
    }
    lookAtSpace()
  }
}
