import ApusBase
import RaftActor

/// What its peers have committed, as seen by a member that has started without any entry of a leader.
///
/// Such a member may have acknowledged those entries in an earlier run, and lost its disk before the
/// cluster listed it. So it supports no leader that lacks them, even after the peer that holds them has
/// failed. That delays no election among intact members, which such a candidate cannot win anyway (Raft,
/// section 5.4).
struct Newcomer {
  /// The latest report of each peer.
  var committed: [MemberID: Lineage] = [:]

  /// - Parameter lastIndex: the end of this member's log.
  func admits(_ message: Message, lastIndex: LogIndex) -> Bool {
    committed.values.allSatisfy { known in
      switch message.kind {
      case .vote, .preVote: (message.logTerm, message.index) >= (known.term, known.index)
      case .voteResponse, .preVoteResponse: message.reject || lastIndex >= known.index
      // A leader that was paused may not know that it has been deposed.
      case .append, .heartbeat: message.term >= known.term
      default: true
      }
    }
  }

  /// From then on, the member's own log protects those entries.
  func hasCaughtUp(with own: Lineage) -> Bool {
    own.term > Term.founding && committed.values.allSatisfy { $0.index <= own.index }
  }
}
