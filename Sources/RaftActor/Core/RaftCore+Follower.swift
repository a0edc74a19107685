import ApusBase

extension RaftCore {
  /// The context with which a follower's append response says that it does not need commit indexes
  /// promptly. etcd neither sets nor reads that field (`stepLeader` in raft.go), so its members get
  /// each commit index at once, as they expect.
  static let commitsCanWait: Bytes = [1]

  /// An append, heartbeat or snapshot of the present term.
  mutating func onLeaderMessage(_ message: Message) {
    // Nobody else can lead this term.
    guard role != .leader else { return }
    if role != .follower || leader == 0 { becomeFollower(term: term, leader: message.from) }
    electionElapsed = 0
    leader = message.from
    if succession.isLeaderGone { succession = Succession() }
    if message.rejectHint & extensions != 0 { extendedTerm = term }
    introduceToLeader()
    switch message.kind {
    case .append: onAppend(message)
    case .heartbeat: onHeartbeat(message)
    default: onSnapshot(message)
    }
  }

  private mutating func onAppend(_ message: Message) {
    guard isContiguous(message) else { return }
    if message.index < commit {
      compareCommitted(with: message)
      if !isBacklogged { acceptAppend(of: message, index: commit) }
    } else if log.matches(index: message.index, term: message.logTerm) {
      let last = message.index + LogIndex(message.entries.count)
      let needsResponse = !isMereAnnouncement(message)
      appendMissing(message.entries)
      raiseCommit(to: min(message.commit, last))
      if needsResponse, !isBacklogged { acceptAppend(of: message, index: last) }
    } else {
      compareCommitted(with: message)
      rejectAppend(of: message)
    }
  }

  /// Whether an append from an Apus leader only commits what this member has acknowledged, so that
  /// the response would repeat the last one.
  ///
  /// That one may have been lost. The leader then sends another append after its next heartbeat,
  /// which is answered because it commits nothing new.
  private func isMereAnnouncement(_ message: Message) -> Bool {
    message.entries.isEmpty && commit < message.index && message.index <= message.commit
      && extendedTerm == term && acknowledged == (term, message.index, canWaitForCommits)
  }

  private var canWaitForCommits: Bool { configuration.announcesCommitLazily && observedTicks == 0 }

  /// A leader holds every committed entry (Raft, section 5.4), unless a majority has lost entries.
  private mutating func compareCommitted(with message: Message) {
    compareCommitted(index: message.index, term: message.logTerm)
    for entry in message.entries where entry.index <= commit && failure == nil {
      compareCommitted(index: entry.index, term: entry.term)
      // Members that were rolled back reuse their terms, so compare the content too. Membership
      // changes are exempt, because each founder writes the first ones itself, with different
      // names.
      if entry.kind == .normal, entry.index > log.baseIndex,
        log.entries(from: entry.index, through: entry.index) != [entry]
      {
        failure = .replacedEntry(entry.index, leader: leader)
      }
    }
  }

  private mutating func compareCommitted(index: LogIndex, term: Term) {
    guard index <= commit, let own = log.term(at: index) ?? log.droppedTerms.term(at: index),
      own != term
    else { return }
    failure = .replacedEntry(index, leader: leader)
  }

  /// Whether too many committed entries are unapplied, so that appends are not acknowledged
  /// (backpressure). A skipped acknowledgement need not be remembered: after each heartbeat, the
  /// leader sends another append to a follower that has not acknowledged everything.
  private var isBacklogged: Bool {
    log.bytes(after: applied) - log.bytes(after: commit) > configuration.maxUnappliedBytes
  }

  /// The number of unapplied entries if a learner's store is far behind, and otherwise 0. It travels
  /// in the commit index of responses, which etcd neither sets nor reads (`stepLeader` in raft.go).
  private var storeLag: LogIndex {
    (pendingSnapshot != 0 || applied < overdue.index) && !isVoter(id) ? commit - applied : 0
  }

  private func isContiguous(_ message: Message) -> Bool {
    var index = message.index
    var term = message.logTerm
    for entry in message.entries {
      index += 1
      guard entry.index == index, entry.term >= term, entry.term <= message.term else {
        return false
      }
      term = entry.term
    }
    return true
  }

  private mutating func appendMissing(_ entries: [Entry]) {
    guard let first = entries.first, let start = log.firstDifference(entries) else { return }
    if start <= log.lastIndex { truncateLog(from: start) }
    log.reserve(entries.count)
    for entry in entries[Int(start - first.index)...] { log.append(entry) }
  }

  private mutating func acceptAppend(of message: Message, index: LogIndex) {
    acknowledged = (term, index, canWaitForCommits)
    send(
      Message(
        kind: .appendResponse, to: message.from, term: term, index: index, commit: storeLag,
        context: canWaitForCommits ? Self.commitsCanWait : []))
  }

  /// The hint is the last position here that the leader may hold: it can skip whole terms.
  private mutating func rejectAppend(of message: Message) {
    let (hint, hintTerm) = log.lastPosition(
      atOrBelow: min(message.index, log.lastIndex), termAtMost: message.logTerm)
    send(
      Message(
        kind: .appendResponse, to: message.from, term: term, logTerm: hintTerm,
        index: message.index, reject: true, rejectHint: hint))
  }

  private mutating func onHeartbeat(_ message: Message) {
    // A leader names no commit beyond what this member has acknowledged to it.
    guard message.commit <= log.lastIndex else {
      failure = .lostEntry(message.commit, lastIndex: log.lastIndex)
      return
    }
    raiseCommit(to: message.commit)
    let response = Message(
      kind: .heartbeatResponse, to: message.from, term: term, commit: storeLag,
      rejectHint: extensions, context: message.context)
    send(response)
    if term > durableTerm { sendEarlyCopy(of: response) }
  }

  /// Sends a heartbeat response once more in the durable term, because the original waits for the sync
  /// of the new term.
  ///
  /// On a slow disk the leader would fail its quorum check meanwhile, and the next term would need the
  /// same sync. The copy also confirms reads, or a leader would expire leases that it cannot renew.
  /// That needs no sync: it only claims that this member has not yet taken part in a later term.
  /// With asynchronous writes, etcd's Raft does not hold this response back either (`send` in raft.go).
  private mutating func sendEarlyCopy(of response: Message) {
    // An early response would let a new member acknowledge writes before the cluster has recorded that
    // it ran. Its peers would then admit it again with an empty directory, and could lose those writes.
    guard extendedTerm == term, !isWALStalled, publication.isComplete else { return }
    var copy = response
    (copy.term, copy.logTerm) = (durableTerm, term)
    send(copy)
  }

  private mutating func onSnapshot(_ message: Message) {
    guard let snapshot = message.snapshot, snapshot.metadata.index > 0 else { return }
    compareCommitted(index: snapshot.metadata.index, term: snapshot.metadata.term)
    let last = accept(snapshot) ? log.lastIndex : commit
    acceptAppend(of: message, index: last)
  }

  /// Resets the log to `snapshot`, unless the log already holds that position or this member is not
  /// in its configuration.
  private mutating func accept(_ snapshot: Snapshot) -> Bool {
    let metadata = snapshot.metadata
    let state = metadata.confState
    guard metadata.index > commit else { return false }
    guard state.votersOutgoing.isEmpty, !state.voters.isEmpty,
      state.voters.contains(id) || state.learners.contains(id)
    else { return false }
    if log.matches(index: metadata.index, term: metadata.term) {
      raiseCommit(to: metadata.index)
      return false
    }
    // Only what was committed is certain to agree with the new log.
    voidWrites(from: commit + 1)
    log.reset(baseIndex: metadata.index, baseTerm: metadata.term)
    written = metadata.index
    commit = metadata.index
    applying = metadata.index
    pendingSnapshot = metadata.index
    outSnapshot = snapshot
    setMembers(state)
    return true
  }
}
