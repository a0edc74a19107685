public import ApusBase
public import ApusScheduling

/// One member's Raft state machine, which is a deterministic function of its inputs.
///
/// No I/O, no clock, no hidden randomness: time is `tick()`, the network is `step(_:)`, the disk is
/// `persisted(_:)`. What is to be done comes out of `takeEffects()` in batches. Every call is
/// synchronous and cheap; after feeding what has arrived, call `takeEffects()` until it returns nil.
///
/// Invariants (preconditions that stay on): base <= applied <= applying <= commit <= last, durable
/// <= written <= last, terms and commit never decrease, a committed entry is never replaced. While a
/// snapshot waits to be installed, `applied` lags behind the base.
///
/// It is one large type, so that these can be checked in one place. Its extensions are split by subject.
public struct RaftCore: Sendable {
  public struct Configuration: Sendable {
    public var id: MemberID
    /// Ticks without a leader before an election; the drawn timeout is in [this, 2 x this - 1].
    public var electionTicks: Int
    public var heartbeatTicks: Int
    /// Entry bytes in one append; a larger single entry still travels alone.
    public var maxMessageBytes: Int
    /// Appends in flight to one follower, by number and by entry bytes.
    public var maxInflightMessages: Int
    public var maxInflightBytes: Int
    /// Entry bytes that may wait for commit on a leader; beyond, proposals are dropped.
    public var maxUncommittedBytes: Int
    /// Entry bytes that stay in memory after the store has them. Older entries are read from the WAL.
    public var retainedBytes = Limits.retainedLogBytes
    /// Committed entry bytes in one effects batch.
    public var maxApplyBytes: Int
    /// Committed entry bytes that may wait to be applied on a follower. Beyond this it acknowledges
    /// no appends, so the leader's window bounds its memory while it catches up.
    public var maxUnappliedBytes = 64 << 20
    /// Committed entry bytes that may be applied before they are durable here. A majority has them
    /// on disk, so this member's clients need not wait for its own.
    public var maxApplyAheadBytes = 0
    /// A member whose WAL has taken nothing for this long stops doing so. It then fails health checks,
    /// so that no script takes it for part of a quorum and stops another member.
    public var maxApplyAheadTicks = Int.max
    public var preVote: Bool
    /// Identifies this process in its numbered proposals, and must differ from every other one's.
    /// With nil, the member neither offers nor uses the failover extensions, like etcd.
    public var session: UInt64?
    /// Whether to delay sending a commit index that has no entries to carry it. It is then sent
    /// when the owner calls ``RaftCore/announceCommit()``, with a read round, or with the next
    /// tick. It is still sent at once if a follower's client may be waiting for it, or for a
    /// membership change.
    public var announcesCommitLazily: Bool
    /// Whether this member has the clients of a follower even while it is a learner.
    public var servesAsLearner = false
    /// Whether the cluster has yet to record that this member has run. See ``Publication``.
    public var isNew = false
    /// The entry that records this, if a new member is to propose it to each leader at once.
    public var introduction: Introduction?

    public init(
      id: MemberID, electionTicks: Int = 10, heartbeatTicks: Int = 1,
      maxMessageBytes: Int = 1 << 20, maxInflightMessages: Int = 512,
      maxInflightBytes: Int = Limits.inflightLogBytesMax,
      maxUncommittedBytes: Int = Limits.uncommittedLogBytesMax,
      maxApplyBytes: Int = 1 << 20, preVote: Bool = true, announcesCommitLazily: Bool = false
    ) {
      precondition(id != 0, "a member id is never 0")
      precondition(heartbeatTicks > 0 && electionTicks > heartbeatTicks)
      precondition(maxMessageBytes > 0 && maxInflightMessages > 0 && maxInflightBytes > 0)
      precondition(maxUncommittedBytes > 0 && maxApplyBytes > 0)
      self.id = id
      self.electionTicks = electionTicks
      self.heartbeatTicks = heartbeatTicks
      self.maxMessageBytes = maxMessageBytes
      self.maxInflightMessages = maxInflightMessages
      self.maxInflightBytes = maxInflightBytes
      self.maxUncommittedBytes = maxUncommittedBytes
      self.maxApplyBytes = maxApplyBytes
      self.preVote = preVote
      self.announcesCommitLazily = announcesCommitLazily
    }
  }

  /// A batch of writes that the owner has taken, and has not yet reported as durable.
  struct PendingWrite: Sendable {
    var sequence: UInt64
    /// The log is durable up to here with this batch. Lowered when entries at or below are voided, so
    /// that a late acknowledgement never counts for what replaced them.
    var last: LogIndex
    var term: Term
    var vote: MemberID
    var hasMetLeader: Bool
  }

  let configuration: Configuration
  public var id: MemberID { configuration.id }

  // Persistent state.
  public internal(set) var term: Term
  public internal(set) var vote: MemberID
  public internal(set) var log: RaftLog
  public internal(set) var commit: LogIndex
  var publication: Publication

  // Pointers into the log.
  public internal(set) var applied: LogIndex
  /// The last committed entry that the owner has taken to apply.
  public internal(set) var applying: LogIndex
  /// The last entry that the owner has taken to write.
  var written: LogIndex
  public internal(set) var durable: LogIndex
  var durableTerm: Term
  var durableVote: MemberID
  /// For how long writes have been pending without any of them becoming durable.
  var stalledTicks = 0
  var overdue = OverdueIndex()

  // Role.
  public internal(set) var role: Role = .follower
  public internal(set) var leader: MemberID = 0
  public internal(set) var electionElapsed = 0
  var heartbeatElapsed = 0
  var electionTimeout = 0
  var backoff = ElectionBackoff()
  var generator: SeededGenerator
  /// The last term whose leader has offered the failover extensions to this member.
  var extendedTerm: Term?
  var succession = Succession()
  /// The leader's request to take over the leadership, until this member can follow it.
  var takeover: (lastIndex: LogIndex, byOperator: Bool, ticksLeft: Int)?
  /// The last term for which an operator has chosen this member as the leader.
  var chosenTerm: Term?
  /// On a leader, the number of the last proposal that it has taken from each session.
  var proposalNumbers: [UInt64: UInt64] = [:]

  /// All members, ascending by id.
  var members: [Progress] = []
  /// The position of the last configuration entry that may be unapplied.
  var pendingConfIndex: LogIndex = 0
  var transfer: (to: MemberID, byOperator: Bool, ticksLeft: Int)?
  /// The next flush may send appends that say nothing but the commit index.
  var announcesCommit = false
  /// Like `announcesCommit`, but only for followers that forward requests, whose clients are
  /// waiting.
  var announcesToForwarders = false
  /// The last entry that a follower has proposed.
  var forwardedThrough: LogIndex = 0
  /// The remaining ticks during which this member asks the leader for each commit index at once.
  var observedTicks = 0
  /// What this follower has last told a leader in an append response.
  var acknowledged = (term: Term(0), index: LogIndex(0), canWait: false)
  var reads = ReadQueue()
  /// An accepted snapshot that the owner has not installed; 0 = none.
  public internal(set) var pendingSnapshot: LogIndex = 0

  // Output that the next `takeEffects` hands out.
  var outNow: [Message] = []
  var outAfterSync: [Message] = []
  var outSnapshot: Snapshot?
  var outReadStates: [ReadState] = []
  var outSnapshotWanted: [MemberID] = []
  var outEntriesWanted: [EntryRequest] = []
  /// The events of elections since the owner last emptied this list.
  var notes: [ElectionNote] = []
  var lastHardState: HardState
  var lastSoftState: SoftState
  var sequence: UInt64 = 0
  var pendingWrites: [PendingWrite] = []
  /// Once it is set, the owner must stop the member without taking further effects.
  public internal(set) var failure: RaftFailure?
  /// Reused by quorum counting.
  var scratch: [UInt64] = []

  /// Starts a member from what its disk holds.
  ///
  /// - Parameters:
  ///   - snapshot: the position before the first entry, and its term; its configuration is not read.
  ///   - entries: all entries after that position, contiguous. They count as durable.
  ///   - applied: what the state machine already contains; entries above, up to the commit index, are
  ///     applied again. May be above the stored commit index, which is written lazily.
  ///   - confState: the configuration as of `applied`.
  ///   - generator: the source of election jitter; members of one cluster need different seeds.
  public init(
    configuration: Configuration, hardState: HardState, snapshot: SnapshotMetadata,
    entries: [Entry], applied: LogIndex, confState: ConfState, generator: SeededGenerator
  ) {
    self.configuration = configuration
    self.generator = generator
    publication = Publication(isNew: configuration.isNew, hardState)
    term = hardState.term
    vote = hardState.vote
    log = RaftLog(baseIndex: snapshot.index, baseTerm: snapshot.term)
    log.reserve(entries.count)
    for entry in entries { log.append(entry) }
    commit = max(hardState.commit, applied, snapshot.index)
    self.applied = applied
    applying = applied
    written = log.lastIndex
    durable = log.lastIndex
    (durableTerm, durableVote) = (hardState.term, hardState.vote)
    lastHardState = hardState
    lastSoftState = SoftState(role: .follower, leader: 0, term: hardState.term)
    if log.lastTerm > term {
      // A crash left the entries on the disk, but not the hard state after them. No vote in that
      // term was durable, so none was sent.
      term = log.lastTerm
      vote = 0
    }
    // A leader proposes a membership change only after it has applied the previous one. So all but
    // the last are committed, even if the hard state that recorded this was lost with the WAL's
    // tail. Otherwise this member could win an election with an outdated quorum.
    if let change = log.lastConfigurationButOne { commit = max(commit, change) }
    precondition(applied >= snapshot.index, "the state machine is older than the log")
    precondition(commit <= log.lastIndex, "the log ends before its commit index")
    setMembers(confState)
    drawElectionTimeout()
  }

  // MARK: - Inputs from the owner

  /// Time passes: one tick is one heartbeat interval of the cluster (100 ms by default).
  ///
  /// - Parameter unlikely: see ``reportGone(_:unlikely:)``.
  public mutating func tick(unlikely: [MemberID] = []) {
    observedTicks = max(0, observedTicks - 1)
    overdue.tick(commit: commit, electionTicks: configuration.electionTicks)
    takeover?.ticksLeft -= 1
    if takeover?.ticksLeft == 0 { takeover = nil }
    if !pendingWrites.isEmpty { stalledTicks += 1 }
    // Nobody can respond to a vote that has not been sent yet, so this time is not their silence.
    if isSyncingVote { return }
    electionElapsed += 1
    if role == .leader {
      tickLeader()
    } else if electionElapsed >= configuration.electionTicks && canBeginSuccession {
      succeedSilentLeader(unlikely: unlikely)
    } else if isElectionDue && isPromotable {
      campaign()
      electionElapsed = 0
    } else if isElectionDue && leader != 0 && isServingLearner {
      // A voter forgets its leader by campaigning. Only then can its clients be told to go elsewhere.
      noteLoss(silence)
      becomeFollower(term: term, leader: 0)
    } else {
      tickSuccession()
    }
  }

  /// The writes of all batches up to `sequence` are durable.
  ///
  /// Batches that did not ask for a sync may be reported or not.
  public mutating func persisted(_ sequence: UInt64) {
    precondition(sequence <= self.sequence, "a batch that never was")
    let count = pendingWrites.firstIndex { $0.sequence > sequence } ?? pendingWrites.count
    guard count > 0 else { return }
    let newest = pendingWrites[count - 1]
    // A later batch can cover less of the log than an earlier one only after a truncation, which
    // lowered the earlier one too.
    let last = pendingWrites[..<count].reduce(durable) { max($0, $1.last) }
    pendingWrites.removeFirst(count)
    precondition(last <= log.lastIndex, "durable beyond the log")
    durable = last
    stalledTicks = 0
    (durableTerm, durableVote) = (newest.term, newest.vote)
    if newest.hasMetLeader { publication.markSynced() }
    if role == .candidate && newest.term == term && newest.vote == id {
      countVote(from: id, granted: true)
    }
    if let own = memberSlot(id) { _ = members[own].acknowledge(durable) }
    guard role == .leader else { return }
    advanceCommit()
  }

  /// The state machine contains all entries up to `index`.
  ///
  /// Call ``applyConfChange(_:)`` for a configuration entry before reporting it here.
  public mutating func applied(through index: LogIndex) {
    guard index > applied else { return }
    precondition(index <= applying, "applied what was not to be applied")
    // Without lazy announcements, the commit index is sent as soon as it is applied here.
    if !configuration.announcesCommitLazily { announcesCommit = true }
    applied = index
    takeOverIfAsked()
  }

  /// Whether some follower could be sent the commit of `index`, and has not been yet.
  public func hasUntoldCommit(of index: LogIndex) -> Bool {
    guard role == .leader else { return false }
    for slot in members.indices where members[slot].id != id && !members[slot].isPaused {
      if members[slot].canRaiseCommit(to: index) { return true }
    }
    return false
  }

  /// Sends the commit index to the followers, even if there are no entries to carry it.
  public mutating func announceCommit() { announcesCommit = true }

  /// Requests prompt commit notifications for one election timeout, because watchers or
  /// serializable reads at this member would notice a delay.
  ///
  /// A serving learner accepts that delay, because it is there to spare the leader its watchers' cost.
  public mutating func observed() {
    if !isServingLearner { observedTicks = configuration.electionTicks }
  }

  /// The state machine now is the snapshot at `index`.
  public mutating func snapshotInstalled(_ index: LogIndex) {
    applied = max(applied, index)
    precondition(applied <= applying, "installed a snapshot that was never accepted")
    if index >= pendingSnapshot { pendingSnapshot = 0 }
  }

  /// Drops entries up to `index` from memory.
  ///
  /// - Parameter readableAfter: of the dropped entries, those after this one are requested from the
  ///   owner when a follower needs them. Without it, such a follower gets a snapshot.
  public mutating func compact(through index: LogIndex, readableAfter: LogIndex = .max) {
    precondition(index <= applied, "compaction of entries that are not applied")
    log.dropPrefix(through: index)
    log.droppedTerms.forget(before: readableAfter)
  }

  // MARK: - Output

  /// Returns the work that has accumulated since the last call, or nil if there is none.
  ///
  /// A leader builds its appends here, at most one per follower and call, so proposals and
  /// acknowledgements that arrived together share one. A follower that is far behind gets more on
  /// the next call. A commit index without entries normally waits until it is applied here, or
  /// longer with `announcesCommitLazily`. The next entries may carry it meanwhile, and the
  /// followers' work does not delay the response to the client.
  public mutating func takeEffects() -> Effects? {
    var effects = Effects()
    return takeEffects(into: &effects) ? effects : nil
  }

  /// The same without a copy of the batch. `effects` must be empty.
  mutating func takeEffects(into effects: inout Effects) -> Bool {
    if role == .leader {
      startReadRound()
      flushReplication()
    }
    let soft = SoftState(role: role, leader: leader, term: term)
    let hard = HardState(term: term, vote: vote, commit: commit, hasMetLeader: publication.hasMark)
    guard hasOutput(soft, hard) else { return false }
    sequence += 1
    effects.sequence = sequence
    takeWrites(hard, into: &effects)
    effects.committed = takeCommitted()
    swap(&effects.sendNow, &outNow)
    swap(&effects.sendAfterSync, &outAfterSync)
    swap(&effects.readStates, &outReadStates)
    swap(&effects.snapshotWanted, &outSnapshotWanted)
    swap(&effects.entriesWanted, &outEntriesWanted)
    if soft != lastSoftState {
      lastSoftState = soft
      effects.softState = soft
    }
    return true
  }

  private func hasOutput(_ soft: SoftState, _ hard: HardState) -> Bool {
    if written < log.lastIndex || hard != lastHardState || soft != lastSoftState { return true }
    if hasCommitted || outSnapshot != nil || !outSnapshotWanted.isEmpty { return true }
    return !outNow.isEmpty || !outAfterSync.isEmpty || !outReadStates.isEmpty
      || !outEntriesWanted.isEmpty
  }

  private mutating func takeWrites(_ hard: HardState, into effects: inout Effects) {
    effects.snapshot = outSnapshot
    outSnapshot = nil
    if written < log.lastIndex {
      effects.entries = log.entries(from: written + 1)
      written = log.lastIndex
    }
    if hard != lastHardState {
      effects.hardState = hard
    }
    effects.mustSync =
      effects.snapshot != nil || !effects.entries.isEmpty || hard.term != lastHardState.term
      || hard.vote != lastHardState.vote || hard.hasMetLeader && !lastHardState.hasMetLeader
    lastHardState = hard
    if effects.mustSync {
      pendingWrites.append(
        PendingWrite(
          sequence: effects.sequence, last: written, term: term, vote: vote,
          hasMetLeader: hard.hasMetLeader))
    }
  }

  var isWALStalled: Bool { stalledTicks >= configuration.maxApplyAheadTicks }

  private var reserve: Reserve {
    guard commit > durable, pendingSnapshot == 0 else { return .available }
    if isWALStalled { return .timedOut }
    let aheadBytes = log.bytes(after: durable) - log.bytes(after: commit)
    let isDraining = stalledTicks <= configuration.electionTicks
    let isStuckAtChange = !isDraining && applicable < commit
    return aheadBytes >= configuration.maxApplyAheadBytes || isStuckAtChange
      ? .full(isDraining: isDraining) : .available
  }

  private var hasCommitted: Bool {
    pendingSnapshot == 0 && commit > applying && applicable > applying
  }

  /// The last entry that may be applied now. A membership change waits for the sync, because a member
  /// must not act in a configuration that it would forget in a crash.
  private var applicable: LogIndex {
    guard commit > durable else { return commit }
    let aheadBytes = log.bytes(after: durable) - log.bytes(after: max(applying, durable))
    guard aheadBytes < configuration.maxApplyAheadBytes,
      !isWALStalled
    else { return durable }
    return min(commit, (log.firstConfiguration(after: durable) ?? .max) - 1)
  }

  private mutating func takeCommitted() -> [Entry] {
    guard hasCommitted else { return [] }
    let entries = log.entries(
      from: applying + 1, through: applicable, maxBytes: configuration.maxApplyBytes)
    applying += LogIndex(entries.count)
    return entries
  }

  /// Queues a message, to be sent either now or after the next WAL sync.
  ///
  /// Vote requests, granted votes and append responses claim that state is durable, so they wait
  /// for the sync. So does any message of a term that is not durable yet, because a member that
  /// forgets a term could lead it twice.
  mutating func send(_ message: consuming Message) {
    if message.from == 0 { message.from = id }
    let kind = message.kind
    switch kind {
    case .vote, .appendResponse:
      sendAfterSync(message)
    case .voteResponse where !message.reject:
      sendAfterSync(message)
    case .preVote:
      outNow.append(message)
    case .preVoteResponse where !message.reject:
      // It carries the candidate's term, and depends on no durable state.
      outNow.append(message)
    default:
      if message.term > durableTerm || publication.holdsMessages {
        sendAfterSync(message)
      } else {
        outNow.append(message)
      }
    }
  }

  /// Queues a message until the sync. Append responses to one peer are merged: only the highest
  /// acknowledgement and the latest rejection are kept.
  private mutating func sendAfterSync(_ message: Message) {
    if message.kind == .appendResponse,
      let slot = outAfterSync.lastIndex(where: {
        $0.kind == .appendResponse && $0.to == message.to && $0.term == message.term
          && $0.reject == message.reject
      })
    {
      if message.reject || message.index >= outAfterSync[slot].index {
        outAfterSync[slot] = message
      }
      return
    }
    outAfterSync.append(message)
  }

  // MARK: - Helpers for the extensions

  private var isServingLearner: Bool { configuration.servesAsLearner && !isVoter(id) }

  /// The index of `id` in `members`.
  func memberSlot(_ id: MemberID) -> Int? { members.firstIndex { $0.id == id } }

  /// Moves the commit index; never back, never beyond the log.
  mutating func raiseCommit(to index: LogIndex) {
    guard index > commit else { return }
    precondition(index <= log.lastIndex, "commit beyond the log: this member lost entries")
    commit = index
  }

  /// Voids the log from `index`, on disk too once the next entries are written.
  mutating func truncateLog(from index: LogIndex) {
    precondition(index > commit, "a committed entry would be replaced")
    log.truncate(from: index)
    voidWrites(from: index)
  }

  /// Nothing written at or above `index` counts any longer, however late its sync is reported.
  mutating func voidWrites(from index: LogIndex) {
    written = min(written, index - 1)
    durable = min(durable, index - 1)
    for slot in pendingWrites.indices {
      pendingWrites[slot].last = min(pendingWrites[slot].last, index - 1)
    }
  }

  public var status: Status {
    var (core, status) = (self, Status(id: id))
    core.update(&status)
    return status
  }

  /// Reuses the array of peers. It is `mutating` only so that its caller does not copy the core.
  mutating func update(_ status: inout Status) {
    (status.term, status.vote, status.role, status.leader) = (term, vote, role, leader)
    (status.commit, status.applied, status.durable) = (commit, applied, durable)
    (status.firstIndex, status.lastIndex) = (log.firstIndex, log.lastIndex)
    (status.pendingConfIndex, status.transferee) = (pendingConfIndex, transferee)
    (status.isChosen, status.reserve, status.overdue) = (chosenTerm == term, reserve, overdue.index)
    status.isWALStalled = isWALStalled
    guard status.peers.count == members.count else { return status.peers = members.map(\.status) }
    for slot in members.indices where status.peers[slot] != members[slot].status {
      status.peers[slot] = members[slot].status
    }
  }
}

extension Progress {
  fileprivate var status: RaftCore.PeerStatus {
    RaftCore.PeerStatus(
      id: id, isLearner: isLearner, match: match, next: next, state: state,
      recentActive: recentActive, inflightMessages: inflight.count, lagTicks: lag.ticks,
      isStoreBehind: isStoreBehind)
  }
}
