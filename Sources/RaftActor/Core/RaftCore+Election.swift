import ApusBase

extension RaftCore {
  /// Only a voter that is not installing a snapshot may become leader.
  var isPromotable: Bool {
    pendingSnapshot == 0 && isVoter(id)
  }

  /// Whether this member takes part in an election, and its term or its vote is not durable yet.
  var isSyncingVote: Bool { leader == 0 && (term != durableTerm || vote != durableVote) }

  /// Whether this member can still win its term. A candidate that times out asks for pre-votes, but
  /// neither its term nor its log changes until it has won those. So the votes of slow members count.
  private var awaitsVotes: Bool {
    role == .candidate || role == .preCandidate && members.contains { $0.vote == true }
  }

  /// Starts an election now, as when the election timeout passes.
  public mutating func campaign() {
    guard canCampaign else { return }
    noteLoss(silence)
    if configuration.preVote || backoff.needsPreVotes {
      becomePreCandidate()
    } else {
      becomeCandidate(isTransfer: false)
    }
  }

  var canCampaign: Bool {
    // A committed membership change that is not applied yet would make this member count the wrong
    // quorum.
    role != .leader && isPromotable && !log.hasConfiguration(after: applied, through: commit)
  }

  mutating func drawElectionTimeout() {
    let ticks = configuration.electionTicks * backoff.factor
    electionTimeout = ticks + Int(generator.next() % UInt64(ticks))
  }

  /// The backoff gives a round time to end, so it holds only for a member that has voted in it.
  /// Otherwise a rival that cannot win, and has not backed off, could keep its term ahead forever.
  var isElectionDue: Bool {
    electionElapsed >= (vote == 0 ? electionTimeout / backoff.factor : electionTimeout)
  }

  /// Shortens the random part of the election timeout, after the connection to the leader broke.
  /// This cannot disrupt a live leader: its heartbeats reset the timer, and the minimum timeout
  /// stays the same.
  mutating func expectLossOfLeader() {
    let ticks = configuration.electionTicks
    let spread = max(1, ticks / 3)
    // Draw only once, or repeated disconnections would push all members to the same minimum
    // timeout.
    guard role != .leader, electionTimeout >= ticks + spread else { return }
    electionTimeout = ticks + Int(generator.next() % UInt64(spread))
  }

  // MARK: - Roles

  mutating func becomeFollower(term: Term, leader: MemberID) {
    if leader != 0 {
      backoff = ElectionBackoff()
      notes.append(.follows(leader, term))
    }
    reset(term: term)
    role = .follower
    self.leader = leader
  }

  private mutating func becomePreCandidate() {
    notes.append(.campaigned(term + 1, isPreVote: true))
    role = .preCandidate
    (succession.ticksUntilTurn, succession.isOwnTurn) = (nil, false)
    leader = 0
    electionElapsed = 0
    drawElectionTimeout()
    for slot in members.indices { members[slot].preVote = nil }
    requestVotes(kind: .preVote, term: term + 1, context: [])
    countPreVote(from: id, granted: true)
  }

  /// The own vote counts when `persisted(_:)` covers it.
  mutating func becomeCandidate(isTransfer: Bool) {
    notes.append(.campaigned(term + 1, isPreVote: false))
    backoff.beginRound(voters: confState.voters.count)
    reset(term: term + 1)
    role = .candidate
    vote = id
    requestVotes(
      kind: .vote, term: term, context: isTransfer ? RaftCore.transferContext : [])
  }

  private mutating func becomeLeader() {
    precondition(awaitsVotes && vote == id, "a leader must have voted for itself")
    notes.append(.won(term, voters: members.filter { $0.vote == true }.map(\.id)))
    backoff = ElectionBackoff()
    reset(term: term)
    role = .leader
    leader = id
    // Anything in the log may be an unapplied membership change.
    pendingConfIndex = log.lastIndex
    appendToLog(kind: .normal, data: [])
    introduceAsLeader()
  }

  /// What every change of term or role does.
  private mutating func reset(term: Term) {
    precondition(term >= self.term, "the term went back")
    if term > self.term {
      self.term = term
      vote = 0
      // Drop the queued messages of older terms. Snapshots stay, because the owner holds resources
      // for them and expects them to be sent.
      outNow.removeAll { $0.term != 0 && $0.term < term && $0.kind != .snapshot }
      outAfterSync.removeAll { $0.term != 0 && $0.term < term && $0.kind != .snapshot }
    }
    if role == .leader { dropReads() }
    leader = 0
    electionElapsed = 0
    heartbeatElapsed = 0
    transfer = nil
    takeover = nil
    pendingConfIndex = 0
    succession = Succession()
    proposalNumbers.removeAll()
    outSnapshotWanted.removeAll(keepingCapacity: true)
    drawElectionTimeout()
    for slot in members.indices {
      members[slot].reset(next: log.lastIndex + 1)
      guard members[slot].id == id else { continue }
      members[slot].becomeReplicate()
      _ = members[slot].acknowledge(durable)
      members[slot].recentActive = true
    }
  }

  // MARK: - Votes

  /// - Parameter voter: if set, only this voter is asked, and only if it has not responded yet.
  private mutating func requestVotes(
    kind: Message.Kind, term: Term, context: Bytes, of voter: MemberID? = nil
  ) {
    for member in members where member.id != id && !member.isLearner {
      guard voter == nil || member.id == voter && member.preVote == nil else { continue }
      send(
        Message(
          kind: kind, to: member.id, term: term, logTerm: log.lastTerm, index: log.lastIndex,
          context: context))
    }
  }

  /// A learner answers too: it may have been promoted without knowing it yet.
  mutating func onVoteRequest(_ message: Message) {
    let isPreVote = message.kind == .preVote
    let response: Message.Kind = isPreVote ? .preVoteResponse : .voteResponse
    let isFree =
      vote == message.from || (vote == 0 && leader == 0) || (isPreVote && message.term > term)
    let isUpToDate = log.isUpToDate(index: message.index, term: message.logTerm)
    guard isFree, isUpToDate else {
      noteRefusal(
        of: message, isFree ? .hasNewerLog : vote == 0 ? .hasLeader(leader) : .hasVoted(for: vote))
      send(Message(kind: response, to: message.from, term: term, reject: true))
      // The sender may have ignored our pre-vote while it still followed the old leader, and its
      // log is too old to win. Ask it again, or the cluster has no leader for another election
      // timeout.
      if role == .preCandidate, !isUpToDate {
        requestVotes(kind: .preVote, term: term + 1, context: [], of: message.from)
      }
      return
    }
    // The present election may only be waiting for this member's disk, and a new one would wait too.
    if isPreVote, isSyncingVote { return }
    // This candidate may win, and a second one could split the vote.
    succession.ticksUntilTurn? += configuration.electionTicks / 2
    if !isPreVote {
      electionElapsed = 0
      vote = message.from
      notes.append(.voted(for: vote, term))
    }
    send(Message(kind: response, to: message.from, term: message.term))
    if isPreVote, yields(to: message) { becomeFollower(term: term, leader: 0) }
  }

  /// Whether to withdraw in favour of another pre-candidate for the same term.
  ///
  /// Members that lose the leader at the same moment also start their pre-votes together. If both
  /// continued, they would split the vote and lose another election timeout. Withdrawing is always
  /// safe, because a pre-candidate has cast no vote in that term.
  private func yields(to message: Message) -> Bool {
    role == .preCandidate && !awaitsVotes && message.term == term + 1 && message.from > id
      && isVoter(message.from)
  }

  mutating func onVoteResponse(_ message: Message) {
    if message.kind == .voteResponse {
      if awaitsVotes { countVote(from: message.from, granted: !message.reject) }
      return
    }
    // A late grant of an earlier round proves nothing about this one.
    guard role == .preCandidate, message.reject || message.term == term + 1 else { return }
    if message.reject, succession.isOwnTurn { return nominate(message.from) }
    countPreVote(from: message.from, granted: !message.reject)
  }

  mutating func countVote(from voter: MemberID, granted: Bool) {
    switch tally(\.vote, from: voter, granted: granted) {
    case .pending: break
    case .lost: becomeFollower(term: term, leader: 0)
    case .won: becomeLeader()
    }
  }

  private mutating func countPreVote(from voter: MemberID, granted: Bool) {
    switch tally(\.preVote, from: voter, granted: granted) {
    case .pending: break
    case .lost: becomeFollower(term: term, leader: 0)
    case .won: becomeCandidate(isTransfer: false)
    }
  }

  /// Records a voter's first answer, and counts all answers of that kind.
  private mutating func tally(
    _ answer: WritableKeyPath<Progress, Bool?>, from voter: MemberID, granted: Bool
  ) -> Quorum.Result {
    guard let slot = memberSlot(voter), !members[slot].isLearner else { return .pending }
    if members[slot][keyPath: answer] == nil { members[slot][keyPath: answer] = granted }
    let answers = members.filter { !$0.isLearner }.map { $0[keyPath: answer] }
    return Quorum.tally(
      voters: answers.count, granted: answers.count { $0 == true },
      refused: answers.count { $0 == false })
  }
}
