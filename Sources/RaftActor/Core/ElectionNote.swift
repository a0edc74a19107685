public import ApusBase

/// A step of an election, as one member has seen it. It is for people, and nothing depends on it.
public enum ElectionNote: Equatable, Sendable {
  /// Why a member has given up its leader, which may be itself.
  public enum Loss: Equatable, Sendable {
    /// The leader's connections were closed, and it has refused new ones.
    case gone(silentTicks: Int)
    case silent(ticks: Int)
    /// The leader has had no response from a majority for an election timeout.
    case noQuorum
    case handover(to: MemberID, byOperator: Bool)
    case newerTerm(Term, of: MemberID)
  }

  public enum Refusal: Equatable, Sendable {
    case hasLeader(MemberID)
    case hasVoted(for: MemberID)
    case hasNewerLog
    case isInTerm(Term)
  }

  case lost(leader: MemberID, Loss)
  case campaigned(Term, isPreVote: Bool)
  case voted(for: MemberID, Term)
  case refused(MemberID, Term, isPreVote: Bool, Refusal)
  case won(Term, voters: [MemberID])
  case follows(MemberID, Term)
}

extension RaftCore {
  /// Must be called before the leader is forgotten.
  mutating func noteLoss(_ loss: ElectionNote.Loss) {
    if leader != 0 { notes.append(.lost(leader: leader, loss)) }
  }

  /// The loss of a leader that this member has not heard from.
  var silence: ElectionNote.Loss {
    electionElapsed < configuration.electionTicks
      ? .gone(silentTicks: electionElapsed) : .silent(ticks: electionElapsed)
  }

  /// The loss of the leader to a message of a later term.
  func loss(to message: Message) -> ElectionNote.Loss {
    if message.context == Self.transferContext || transferee == message.from {
      return .handover(to: message.from, byOperator: transfer?.byOperator == true)
    }
    let isSilent = succession.isLeaderGone || electionElapsed >= configuration.electionTicks
    return isSilent ? silence : .newerTerm(message.term, of: message.from)
  }

  mutating func noteRefusal(of request: Message, _ reason: ElectionNote.Refusal) {
    notes.append(.refused(request.from, request.term, isPreVote: request.kind == .preVote, reason))
  }
}
