public import ApusActors
public import ApusBase
import Synchronization

/// What reaches a member's Raft: from clients, peers, the log, the store and the clock.
public enum RaftInput: Sendable {
  /// One heartbeat interval has passed.
  case tick
  /// Encoded requests to replicate, with the ids under which their callers wait.
  case propose(ids: [UInt64], payloads: [Bytes])
  /// The client server that made this ID has had proposals returned. It sends no more until
  /// ``RaftHost/proposalsResumed(id:)``.
  case resumeProposals(id: UInt64)
  /// Fast-forwards the election timer, because the first peer has connected.
  case advance(ticks: Int)
  /// Sends the commit index to the followers now.
  case announceCommit
  /// The timer that delays sending a commit index without entries has expired.
  case announcementDue
  /// This member has watchers or serializable reads, so it needs to learn of commits promptly.
  case observed
  /// See ``RaftCore/published()``.
  case published
  /// Stand for election at once; for a member that is alone.
  case campaign
  /// Requests that only count if this member still leads in this term.
  case proposeAsLeader(Term, payloads: [Bytes])
  /// An encoded ConfChange, and the id under which its caller waits. See
  /// ``RaftCore/proposeConfChange(_:checkedAt:)``.
  case changeConfiguration(id: UInt64, payload: Bytes, checkedAt: LogIndex)
  /// Confirm that this member's view is current; `id` is unique among members and over time.
  case readIndex(id: UInt64)
  case messages([Message])
  /// The log holds everything up to this effects batch, durably.
  case persisted(UInt64)
  /// The store contains everything up to this entry.
  case applied(LogIndex)
  /// A configuration entry was applied; node id 0 = it was refused.
  case configurationApplied(ConfChange, index: LogIndex)
  /// The store's file contains everything up to this entry, durably.
  case stored(LogIndex)
  /// An operator's choice of the leader, which may be the present one.
  case transferLeader(to: MemberID)
  /// A transfer that no operator has asked for. It may recur, so it must not keep leases alive.
  case handOver(to: MemberID)
  case handoverPrepared
  /// Like `handOver`, but it does not wait for the store. A follower passes it on to the leader.
  case handOverNow(to: MemberID)
  /// The leader is about to be removed from the cluster.
  case replaceLeader
  /// The members that stand last when the leader is gone.
  case unfitToLead([MemberID])
  case unreachable(MemberID)
  /// There is evidence that this member's process has ended. `inactive` lists all unconnected peers.
  case gone(MemberID, inactive: [MemberID])
  /// A peer that had no connection has one now.
  case peerConnected
  /// Entries from the WAL for a lagging member; none if the WAL cannot supply them.
  indirect case entriesRead([Entry], for: EntryRequest)
  /// The store for a lagging member is ready to be sent; nil = it could not be made.
  case snapshotMade(for: MemberID, Snapshot?)
  case snapshotSent(to: MemberID, succeeded: Bool)
  /// The store now is the received snapshot.
  case snapshotInstalled(LogIndex)
}

/// What the log thread is asked to do.
public struct LogBatch: Sendable {
  public var sequence: UInt64
  /// Written first: a received snapshot, or a point up to which the log is no longer needed.
  public var snapshot: SnapshotMetadata?
  public var entries: [Entry] = []
  public var hardState: HardState?
  public var mustSync = false
  /// Segments that hold nothing above this entry may go.
  public var releaseThrough: LogIndex?
  /// With `releaseThrough`: a follower that is catching up needs the entries after this one.
  public var retainAfter: LogIndex?
}

/// The actor that drives ``RaftCore``. It feeds it batches of inputs, passes its effects to the
/// host, and decides when to trim the Raft log.
public actor RaftNode {
  /// The WAL is trimmed after this many bytes of entries, about one segment, however few entries
  /// that is.
  private static let bytesBetweenTrims = 64 << 20

  /// How long things are kept.
  public struct LogPolicy: Sendable {
    /// Entries between two points to which the log is trimmed (`--snapshot-count`).
    public var entriesBetween: UInt64
    /// The entries kept before a trim point, for slow followers (`--snapshot-catchup-entries`).
    public var catchUpEntries: UInt64
    /// Whether a member that lacks older entries gets a snapshot even if the WAL still has them.
    public var limitsCatchUp: Bool
    /// Ticks after which nobody waits for a proposal any more.
    public var proposalTicksMax: Int
    /// Whether any member that joins later can apply an entry. Once the Raft log holds an entry for
    /// which this is false, new members get a snapshot instead of the log from its beginning.
    public var isPortable: @Sendable (Entry) -> Bool

    public init(
      entriesBetween: UInt64, catchUpEntries: UInt64, limitsCatchUp: Bool = false,
      proposalTicksMax: Int, isPortable: @escaping @Sendable (Entry) -> Bool = { _ in true }
    ) {
      self.isPortable = isPortable
      self.limitsCatchUp = limitsCatchUp
      self.entriesBetween = entriesBetween
      self.catchUpEntries = catchUpEntries
      self.proposalTicksMax = proposalTicksMax
    }
  }

  private nonisolated let executor: any ActorExecutor
  public nonisolated var unownedExecutor: UnownedSerialExecutor {
    executor.asUnownedSerialExecutor()
  }

  public nonisolated let inbox = Inbox<RaftInput>(name: "raft")

  private nonisolated let latestStatus: Mutex<RaftCore.Status>
  /// As of the last batch. Any thread.
  public nonisolated var status: RaftCore.Status { latestStatus.withLock { $0 } }

  // Exclusivity checks are off, because each input accesses these properties many times. This is
  // safe because the core never calls back into the actor, and effects are taken out of it before
  // the host is called.
  @exclusivity(unchecked) private var core: RaftCore
  private let policy: LogPolicy
  @exclusivity(unchecked) private var host: (any RaftHost)?
  /// Acknowledgements, votes and snapshot installations that wait for a WAL sync, oldest first.
  @exclusivity(unchecked) private var afterSync:
    [(sequence: UInt64, messages: [Message], install: Snapshot?)] = []
  /// A hard state that differs from the log's in the commit index alone. It is not worth a write of
  /// its own: it goes with the next entries, or with the next tick.
  private var unwrittenState: HardState?
  /// The last batch that the log was asked to write, and the last that it has written.
  private var asked: UInt64 = 0
  private var persisted: UInt64 = 0
  /// The last entry that the store may write, as far as it was told.
  private var synced: LogIndex
  private var handover: (successor: MemberID, term: Term, ticksLeft: Int)?
  private var trimmedThrough: LogIndex
  private var bytesAtTrim: UInt64 = 0
  /// The last trim point, if the WAL was asked to retain older segments for a follower then.
  private var retainingRelease: LogIndex?
  private var configurationChangedAt: LogIndex = 0
  @exclusivity(unchecked) private var proposer: Proposer
  /// The commit index to send to the followers soon, unless the next entries carry it first.
  private var announcement: LogIndex?
  /// Set for a sole voter, which need not wait for an election timeout.
  private var campaignsWhenReady = false
  @exclusivity(unchecked) private var unfitToLead: [MemberID] = []
  private var hasUnportableEntry: Bool

  public init(core: RaftCore, policy: LogPolicy, executor: any ActorExecutor) {
    synced = core.applied
    self.core = core
    self.policy = policy
    self.executor = executor
    proposer = Proposer(ticksMax: policy.proposalTicksMax)
    trimmedThrough = core.status.firstIndex - 1
    latestStatus = Mutex(core.status)
    hasUnportableEntry =
      core.canSendWholeLog
      && !core.log.entries(from: core.log.firstIndex).allSatisfy(policy.isPortable)
  }

  /// Connects the node to the rest of the member; before this it does nothing.
  public nonisolated func start(_ host: any RaftHost) {
    executor.execute { [self] in
      assumeIsolated { $0.host = host }
      inbox.connect(to: self, on: executor) { $0.receive(&$1) }
    }
  }

  private func receive(_ batch: inout ContiguousArray<RaftInput>) {
    let committed = core.commit
    for position in batch.indices { step(&batch[position]) }
    if hasUnportableEntry { core.withholdFirstEntry() }
    deliverEffects()
    if core.commit != committed { announceLater() }
    publishStatus(of: &core, unfitToLead: unfitToLead)
  }

  /// It is `nonisolated`, because an isolated closure would check its executor on each call.
  private nonisolated func publishStatus(of core: inout RaftCore, unfitToLead: [MemberID]) {
    latestStatus.withLock { status in
      core.update(&status)
      status.unfitToLead = unfitToLead
    }
  }

  /// The input is `inout` only so that it is not copied.
  private func step(_ input: inout RaftInput) {
    switch input {
    case .tick:
      writeState()
      core.tick(unlikely: unfitToLead)
      handover?.ticksLeft -= 1
      if handover?.ticksLeft == 0 { finishHandover() }
      proposer.tick(&core)
      releaseRetainedSegments()
    case .advance(let ticks): for _ in 0..<ticks where core.role == .follower { core.tick() }
    case .announceCommit: core.announceCommit()
    case .announcementDue: announcementDue()
    case .observed: core.observed()
    case .published: core.published()
    case .campaign:
      campaignsWhenReady = true
      campaignIfReady()
    case .propose(let ids, let payloads): proposer.propose(ids, payloads, to: &core, host)
    case .resumeProposals(let id): proposer.askToResume(id: id)
    case .proposeAsLeader(let term, let payloads):
      if core.role == .leader, core.term == term { _ = core.propose(payloads) }
    case .changeConfiguration(let id, let payload, let index):
      if case .dropped(let reason) = core.proposeConfChange(payload, checkedAt: index) {
        host?.proposalsDropped([id], reason)
      }
    case .readIndex(let id): core.readIndex(context: id.bigEndianBytes)
    case .messages(let messages): receive(messages)
    case .persisted(let sequence):
      persisted = max(persisted, sequence)
      core.persisted(sequence)
    case .applied(let index):
      core.applied(through: index)
      campaignIfReady()
    case .configurationApplied(let change, let index):
      // A snapshot that was accepted meanwhile has brought a newer configuration.
      guard index > core.log.baseIndex else { break }
      configurationChangedAt = index
      core.applyConfChange(change)
    case .stored(let index): trimLog(stored: index)
    case .transferLeader(let target):
      handover = nil
      core.transferLeader(to: target, byOperator: true)
    case .handOverNow(let successor):
      handover = nil
      core.transferLeader(to: successor)
    case .replaceLeader: host?.replaceLeader()
    case .handOver(let successor): handOver(to: successor)
    case .handoverPrepared: finishHandover()
    case .unfitToLead(let members): unfitToLead = members
    case .unreachable(let member):
      if member == core.leader { proposer.lostConnection(toLeader: member) }
      core.reportUnreachable(member)
    case .gone(let member, let inactive): core.reportGone(member, unlikely: inactive + unfitToLead)
    case .peerConnected: core.reportConnected()
    case .entriesRead(let entries, let request): core.entriesRead(entries, for: request)
    case .snapshotMade(let member, let snapshot):
      if let snapshot {
        // If it is not wanted any more, the next one made for that member replaces its file.
        _ = core.snapshotReadyToSend(to: member, snapshot)
      } else {
        core.reportSnapshot(member, succeeded: false)
      }
    case .snapshotSent(let member, let succeeded):
      core.reportSnapshot(member, succeeded: succeeded)
    case .snapshotInstalled(let index):
      trimmedThrough = max(trimmedThrough, index)
      bytesAtTrim = 0
      core.snapshotInstalled(index)
    }
  }

  private func handOver(to successor: MemberID) {
    guard core.role == .leader, handover == nil else { return }
    // The store may hang with the disk, so the wait is limited.
    handover = (successor, core.term, ticksLeft: core.configuration.electionTicks / 2)
    host?.prepareHandover()
  }

  private func finishHandover() {
    guard let (successor, term, _) = handover.take(), core.role == .leader, core.term == term
    else { return }
    core.transferLeader(to: successor)
  }

  /// Delays sending the commit index, so that the next entries can carry it. With a client that
  /// writes sequentially, this saves each follower a message, a response and two wake-ups per
  /// write.
  private func announceLater() {
    guard announcement == nil, core.hasUntoldCommit(of: core.commit) else { return }
    announcement = core.commit
    host?.announceLater()
  }

  private func announcementDue() {
    guard let index = announcement.take() else { return }
    if core.hasUntoldCommit(of: index) { core.announceCommit() } else { announceLater() }
  }

  private func receive(_ messages: [Message]) {
    for message in messages {
      core.step(message)
      proposer.heard(message, &core)
      if message.kind == .changeRefusal { host?.proposalsDropped([message.index], .outdated) }
    }
  }

  /// A core does not stand for election before it has applied what it knows of the membership.
  private func campaignIfReady() {
    guard campaignsWhenReady else { return }
    core.campaign()
    campaignsWhenReady = core.role == .follower
  }

  private func deliverEffects() {
    guard let host else { return }
    if let failure = core.failure { host.fail(failure) }
    if !core.notes.isEmpty { host.noted(exchange(&core.notes, with: [])) }
    releasePromises(to: host)
    var effects = RaftCore.Effects()
    while core.takeEffects(into: &effects) {
      defer { effects = RaftCore.Effects() }
      if !effects.sendNow.isEmpty { host.send(effects.sendNow) }
      persist(effects, to: host)
      holdUntilSync(effects)
      if effects.snapshot != nil { proposer.receivedSnapshot() }
      if !effects.committed.isEmpty {
        proposer.committed(effects.committed, host)
        apply(effects.committed, host)
      }
      if core.canSendWholeLog, !effects.committed.allSatisfy(policy.isPortable) {
        hasUnportableEntry = true
      }
      if !effects.readStates.isEmpty { host.confirmReads(effects.readStates) }
      if let soft = effects.softState { host.softStateChanged(soft) }
      for request in effects.entriesWanted { host.readEntries(request) }
      for member in effects.snapshotWanted { host.makeSnapshot(for: member) }
      releasePromises(to: host)
    }
    if min(core.durable, core.applying) > synced { apply([], host) }
    proposer.settle(&core, host)
  }

  private func apply(_ entries: [Entry], _ host: any RaftHost) {
    synced = min(core.durable, core.applying)
    host.apply(entries, synced: synced)
  }

  private func holdUntilSync(_ effects: RaftCore.Effects) {
    if effects.snapshot == nil {
      if effects.sendAfterSync.isEmpty { return }
      // While the disk hangs, each read round asks for the same acknowledgement again.
      if let last = afterSync.last, last.sequence == asked, last.messages == effects.sendAfterSync {
        return
      }
    }
    afterSync.append((asked, effects.sendAfterSync, effects.snapshot))
  }

  private func persist(_ effects: RaftCore.Effects, to host: any RaftHost) {
    if let state = effects.hardState { unwrittenState = state }
    guard effects.mustSync else { return }
    asked = effects.sequence
    host.persist(
      LogBatch(
        sequence: effects.sequence, snapshot: effects.snapshot?.metadata,
        entries: effects.entries, hardState: unwrittenState, mustSync: true))
    unwrittenState = nil
  }

  /// Writes a hard state that has waited for entries to come; needs no sync.
  private func writeState() {
    guard let state = unwrittenState, let host else { return }
    unwrittenState = nil
    host.persist(LogBatch(sequence: asked, hardState: state))
  }

  /// Sends the messages, and installs the snapshots, whose WAL sync has completed.
  private func releasePromises(to host: any RaftHost) {
    var count = 0
    while count < afterSync.count, afterSync[count].sequence <= persisted {
      if let snapshot = afterSync[count].install { host.installSnapshot(snapshot) }
      if !afterSync[count].messages.isEmpty { host.send(afterSync[count].messages) }
      count += 1
    }
    if count > 0 { afterSync.removeFirst(count) }
  }

  /// Drops the entries that neither a restart nor a slow follower needs.
  ///
  /// The WAL's snapshot record is never beyond the index that LMDB has committed, so the store and
  /// the WAL together always hold every entry.
  private func trimLog(stored: LogIndex) {
    let point = min(stored, core.applied)
    guard let term = core.log.term(at: point) else { return }
    let bytes = core.log.cumulativeBytes(at: point)
    let isLong = point >= trimmedThrough + policy.entriesBetween
    let isLarge = bytes > bytesAtTrim + UInt64(Self.bytesBetweenTrims)
    if isLong || isLarge, point >= configurationChangedAt {
      (trimmedThrough, bytesAtTrim) = (point, bytes)
      // Write the hard state first, because recovery ignores a snapshot record above the commit
      // index.
      writeState()
      let metadata = SnapshotMetadata(index: point, term: term, confState: core.confState)
      let needed = core.walNeededAfter
      retainingRelease = needed == nil ? nil : point
      host?.persist(
        LogBatch(
          sequence: asked, snapshot: metadata, mustSync: true, releaseThrough: point,
          retainAfter: needed))
    }
    let expired = core.lastExpired(
      byCount: trimmedThrough - min(trimmedThrough, policy.catchUpEntries))
    core.compact(
      through: core.lastUnneeded(stored: point, expired: expired),
      readableAfter: policy.limitsCatchUp ? expired : 0)
  }

  /// Frees the disk space once followers have caught up, even if nothing more is written.
  private func releaseRetainedSegments() {
    guard let point = retainingRelease, core.walNeededAfter == nil else { return }
    retainingRelease = nil
    host?.persist(LogBatch(sequence: asked, releaseThrough: point))
  }
}
