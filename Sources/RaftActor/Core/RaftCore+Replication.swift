public import ApusBase

extension RaftCore {
  // MARK: - Commit

  /// Commits what a quorum of the voters holds durably, if it is of this term.
  mutating func advanceCommit() {
    scratch.removeAll(keepingCapacity: true)
    for member in members where !member.isLearner { scratch.append(member.match) }
    let index = Quorum.reached(&scratch)
    guard index > commit, log.term(at: index) == term else { return }
    if forwardedThrough > commit { announcesToForwarders = true }
    raiseCommit(to: index)
    // A member that is being removed must learn of that commit before the leader stops sending to
    // it.
    if pendingConfIndex > applied { announcesCommit = true }
    releaseParkedReads()
  }

  // MARK: - Ticks

  mutating func tickLeader() {
    announcesCommit = true
    heartbeatElapsed += 1
    tickTransfer()
    if electionElapsed >= configuration.electionTicks {
      electionElapsed = 0
      abandonTransferToSilentMember()
      guard hasActiveQuorum() else {
        noteLoss(.noQuorum)
        becomeFollower(term: term, leader: 0)
        return
      }
    }
    if heartbeatElapsed >= configuration.heartbeatTicks {
      heartbeatElapsed = 0
      sendHeartbeats()
    }
  }

  /// Whether a majority has responded since the last call.
  private mutating func hasActiveQuorum() -> Bool {
    var voters = 0
    var active = 0
    for slot in members.indices {
      let isActive = members[slot].recentActive || members[slot].id == id
      members[slot].recentActive = members[slot].id == id
      members[slot].forwards = false
      members[slot].quorumChecked(wasHeard: isActive)
      if members[slot].isLearner { continue }
      voters += 1
      if isActive { active += 1 }
    }
    return active >= Quorum.size(voters: voters)
  }

  /// A follower is never told a commit beyond what it acknowledged.
  mutating func sendHeartbeats() {
    let context = reads.rounds.last.map { ReadQueue.encode($0.number) } ?? []
    for member in members where member.id != id {
      send(
        Message(
          kind: .heartbeat, to: member.id, term: term, commit: min(member.match, commit),
          rejectHint: extensions,
          context: context))
    }
  }

  // MARK: - Appends

  /// Makes at most one append per follower, if there is anything to tell it.
  mutating func flushReplication() {
    for slot in members.indices where members[slot].id != id && !members[slot].isPaused {
      flush(slot)
    }
    announcesCommit = false
    announcesToForwarders = false
  }

  @inline(__always)
  private mutating func flush(_ slot: Int) {
    // Read the fields individually. Copying the `Progress` would make the next change of its
    // in-flight array a copy-on-write.
    let next = members[slot].next
    let isThrottled = members[slot].state == .replicate && members[slot].inflight.isFull
    let hasNews = next <= log.lastIndex && !isThrottled
    let isAwaited =
      announcesCommit || members[slot].isObserved
      || (announcesToForwarders && members[slot].forwards)
    let mustTell = isAwaited && members[slot].canRaiseCommit(to: commit)
    guard hasNews || members[slot].appendDue || mustTell else { return }
    guard let previousTerm = log.term(at: next - 1) else { return catchUp(slot) }
    // A throttled follower gets an empty append: its answer releases the window even if everything
    // in flight was lost.
    let entries = hasNews ? log.entries(from: next, maxBytes: configuration.maxMessageBytes) : []
    sendAppend(entries, previousTerm: previousTerm, to: slot)
  }

  /// - Parameter entries: from the member's next index on.
  mutating func sendAppend(_ entries: [Entry], previousTerm: Term, to slot: Int) {
    let previous = members[slot].next - 1
    outNow.reserveCapacity(members.count)
    let bytes = entries.reduce(0) { $0 + RaftLog.bytes(of: $1) }
    send(
      Message(
        kind: .append, to: members[slot].id, term: term, logTerm: previousTerm, index: previous,
        entries: entries, commit: commit, rejectHint: extensions))
    members[slot].sent(count: entries.count, bytes: bytes, commit: commit)
  }

  mutating func onAppendResponse(_ message: Message) {
    guard let slot = memberSlot(message.from), message.index <= log.lastIndex || message.reject
    else { return }
    members[slot].recentActive = true
    if message.reject {
      onRejection(message, slot)
      return
    }
    members[slot].isObserved = configuration.announcesCommitLazily && message.context.isEmpty
    members[slot].isStoreBehind = message.commit != 0
    let isNews = members[slot].acknowledge(message.index)
    let probe = members[slot].state == .probe && members[slot].match == message.index
    guard isNews || probe else { return }
    // Reaching the log in memory is not enough, because that may be kept only for this member.
    if message.index >= commit { members[slot].endCatchUp() }
    switch members[slot].state {
    case .probe:
      members[slot].becomeReplicate()
    case .snapshot:
      if members[slot].match + 1 >= log.firstIndex { members[slot].becomeReplicate() }
    case .replicate:
      members[slot].inflight.release(through: message.index)
    }
    advanceCommit()
    if message.from == transferee && members[slot].match == log.lastIndex { sendTimeoutNow() }
  }

  private mutating func onRejection(_ message: Message, _ slot: Int) {
    var hint = message.rejectHint
    if message.logTerm > 0 {
      hint = log.lastPosition(atOrBelow: hint, termAtMost: message.logTerm).0
      if hint < log.baseIndex {
        hint = log.droppedTerms.lastIndex(atOrBelow: hint, termAtMost: message.logTerm)
      }
    }
    if members[slot].reject(message.index, hint: hint) { members[slot].appendDue = true }
  }

  mutating func onHeartbeatResponse(_ message: Message) {
    guard let slot = memberSlot(message.from) else { return }
    members[slot].recentActive = true
    members[slot].paused = false
    members[slot].isStoreBehind = message.commit != 0
    members[slot].setExtended(message.rejectHint & extensions != 0, configuration)
    if members[slot].match < log.lastIndex || members[slot].state == .probe {
      members[slot].appendDue = true
    }
    if let round = ReadQueue.decode(message.context), round <= reads.lastRound {
      members[slot].readRound = max(members[slot].readRound, round)
      confirmReads()
    }
  }

  /// Messages to `member` were lost, or it cannot be reached.
  public mutating func reportUnreachable(_ member: MemberID) {
    if member == leader { expectLossOfLeader() }
    guard role == .leader, let slot = memberSlot(member) else { return }
    if members[slot].state == .replicate { members[slot].becomeProbe() }
  }

  /// A member has connected. It should not have to wait for the next tick to learn who leads.
  public mutating func reportConnected() {
    if role == .leader { sendHeartbeats() }
  }

  // MARK: - Snapshots

  mutating func wantSnapshot(_ slot: Int) {
    // Making a snapshot for a dead member is wasted.
    guard members[slot].recentActive, !members[slot].snapshotRequested else { return }
    // The in-flight entries are no longer available for resending.
    if members[slot].state == .replicate { members[slot].becomeProbe() }
    members[slot].snapshotRequested = true
    members[slot].beginCatchUp()
    outSnapshotWanted.append(members[slot].id)
  }

  /// The snapshot asked for is ready: sends it, if the member still needs it.
  ///
  /// - Returns: whether the next effects batch carries the message. If not, let the snapshot go.
  public mutating func snapshotReadyToSend(to member: MemberID, _ snapshot: Snapshot) -> Bool {
    guard role == .leader, let slot = memberSlot(member), members[slot].snapshotRequested else {
      return false
    }
    members[slot].snapshotRequested = false
    let index = snapshot.metadata.index
    guard members[slot].state == .probe, log.term(at: members[slot].next - 1) == nil,
      index > members[slot].match, index <= commit
    else { return false }
    members[slot].becomeSnapshot(index: index)
    send(Message(kind: .snapshot, to: member, term: term, snapshot: snapshot))
    return true
  }

  /// The end of a snapshot transfer, or (false) the failure to make a snapshot that was wanted.
  public mutating func reportSnapshot(_ member: MemberID, succeeded: Bool) {
    guard role == .leader, let slot = memberSlot(member) else { return }
    if members[slot].state == .snapshot {
      if !succeeded { members[slot].pendingSnapshot = 0 }
      members[slot].becomeProbe()
    } else if !members[slot].snapshotRequested {
      return
    }
    if succeeded { members[slot].beginCatchUp() } else { members[slot].endCatchUp() }
    members[slot].snapshotRequested = false
    // Wait for a sign of life before the next attempt.
    members[slot].paused = true
  }
}
