import ApusBase

extension RaftCore {
  /// Marks an election for a leadership transfer. Voters must not ignore it because of the leader
  /// lease.
  static let transferContext: Bytes = Array("CampaignTransfer".utf8)

  /// Handles one message from a peer. Malformed, misaddressed and local-only ones are ignored.
  public mutating func step(_ message: Message) {
    guard isAcceptable(message) else { return }
    switch message.kind {
    case .proposal: onProposal(message)
    case .numberedProposal: onNumberedProposal(message)
    case .readIndex: onReadIndex(message)
    case .hup, .beat, .unreachable, .snapshotStatus, .checkQuorum, .storageAppend,
      .storageAppendResponse, .storageApply, .storageApplyResponse, .forgetLeader:
      break
    case .vote, .voteResponse:
      if passesTermRules(message) { dispatch(message) }
      guard leader == 0 else { return }
      if isVoter(message.from) {
        backoff.heard(message.from)
      } else if message.kind == .vote, log.isUpToDate(index: message.index, term: message.logTerm) {
        backoff.needsPreVotes = true
      }
    default:
      if passesTermRules(message) { dispatch(message) }
    }
  }

  private func isAcceptable(_ message: Message) -> Bool {
    guard message.to == id, message.from != 0 else { return false }
    switch message.kind {
    case .appendResponse, .voteResponse, .heartbeatResponse, .readIndexResponse, .preVoteResponse:
      return message.term > 0 && message.from != id && memberSlot(message.from) != nil
    case .proposal, .readIndex:
      return message.from != id
    case .transferLeader:
      return message.term > 0
    default:
      return message.term > 0 && message.from != id
    }
  }

  /// Applies Raft's rules for a higher or lower term. Returns false if the message needs no further
  /// handling.
  private mutating func passesTermRules(_ message: Message) -> Bool {
    if message.term > term { return passesHigherTerm(message) }
    guard message.term < term else { return true }
    switch message.kind {
    case .append, .heartbeat:
      // Tells a leader of an older term to step down; otherwise a member that raised its term while
      // cut off could never come back.
      send(Message(kind: .appendResponse, to: message.from, term: term))
    case .preVote:
      noteRefusal(of: message, .isInTerm(term))
      send(Message(kind: .preVoteResponse, to: message.from, term: term, reject: true))
    case .vote:
      noteRefusal(of: message, .isInTerm(term))
      // Send the candidate the current term at once. Otherwise two members that need each other's
      // votes could keep raising their terms alternately, and never campaign in the same one.
      send(Message(kind: .voteResponse, to: message.from, term: term, reject: true))
    case .heartbeatResponse:
      // The sender follows this member, and is still syncing the term.
      return message.logTerm == term
    default:
      break
    }
    return false
  }

  private mutating func passesHigherTerm(_ message: Message) -> Bool {
    switch message.kind {
    case .vote, .preVote:
      let isForced = message.context == RaftCore.transferContext
      let hearsLeader = leader != 0 && electionElapsed < configuration.electionTicks
      if !isForced && hearsLeader && !succession.isLeaderGone {
        if message.kind == .preVote { succession.remember(message) }
        noteRefusal(of: message, .hasLeader(leader))
        return false
      }
      if message.kind == .vote { enterTerm(of: message, leader: 0) }
    case .preVoteResponse where !message.reject:
      break
    case .append, .heartbeat, .snapshot:
      enterTerm(of: message, leader: message.from)
    default:
      enterTerm(of: message, leader: 0)
    }
    return true
  }

  private mutating func enterTerm(of message: Message, leader: MemberID) {
    noteLoss(loss(to: message))
    becomeFollower(term: message.term, leader: leader)
  }

  private mutating func dispatch(_ message: Message) {
    switch message.kind {
    case .vote, .preVote: onVoteRequest(message)
    case .preVoteResponse where isNomination(message): onNomination()
    case .voteResponse, .preVoteResponse: onVoteResponse(message)
    case .append, .heartbeat, .snapshot: onLeaderMessage(message)
    case .appendResponse: if role == .leader { onAppendResponse(message) }
    case .heartbeatResponse: if role == .leader { onHeartbeatResponse(message) }
    case .readIndexResponse: onReadIndexResponse(message)
    case .transferLeader: transferLeader(to: message.from)
    case .timeoutNow: onTimeoutNow(message)
    default: break
    }
  }
}
