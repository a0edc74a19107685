import ApusBase
import ApusPeerTransport
import RaftActor

/// What its peers have committed, as seen by a member that has started without any entry of a leader.
///
/// Such a member may have acknowledged those entries in an earlier run, and lost its disk before the
/// cluster listed it. So it supports no leader that lacks them, even after the peer that holds them has
/// failed. Among intact members of one history, such a candidate cannot win anyway (Raft, section 5.4.1).
struct Newcomer: Sendable {
  /// Those known at the start. Others, which it meets while it replays the log, may be left over from
  /// before a forced start.
  private(set) var peers: [PeerMember]
  private var committed: [MemberID: Lineage] = [:]

  init(peers: [PeerMember]) { self.peers = peers }

  /// Replaces the peer's earlier report.
  ///
  /// - Parameter lineage: nil if the peer has none, like etcd.
  mutating func record(_ lineage: Lineage?, of peer: MemberID) {
    guard peers.contains(where: { $0.id == peer }) else { return }
    committed[peer] = lineage
    let isOneHistory = lineage.map { lineage in
      committed.values.allSatisfy {
        $0.coverage(of: lineage) == .complete || lineage.coverage(of: $0) == .complete
      }
    }
    // One of them may have been abandoned, and this member cannot tell which.
    if isOneHistory != true { (peers, committed) = ([], [:]) }
  }

  /// A peer whose committed entries the message could put at risk.
  ///
  /// - Parameter lastIndex: the end of this member's log.
  func witness(against message: Message, lastIndex: LogIndex) -> MemberID? {
    guard !isFreshFounder(message.from) else { return nil }
    return committed.filter { _, known in
      switch message.kind {
      case .vote, .preVote: (message.logTerm, message.index) < (known.term, known.index)
      case .voteResponse, .preVoteResponse: !message.reject && lastIndex < known.index
      // A leader that was paused may not know that it has been deposed.
      case .append, .heartbeat: message.term < known.term
      default: false
      }
    }.keys.min()
  }

  /// Whether the message shows that a fresh founder has won an election, which ends the caution.
  func isFromFirstLeader(_ message: Message) -> Bool {
    [.append, .heartbeat].contains(message.kind) && isFreshFounder(message.from)
  }

  /// A peer that has committed only the founding entries may have founded the cluster again under the
  /// same ID, and then the reported entries never arrive. Nothing tells that from a lost disk, so an
  /// election with such a peer goes ahead, as it does on etcd. One more entry must be enough to end the
  /// exemption, because a follower that has served may remember no later commit after a crash.
  private func isFreshFounder(_ peer: MemberID) -> Bool { committed[peer]?.term == Term.founding }

  /// From then on, the member's own log protects those entries.
  func hasCaughtUp(with own: Lineage) -> Bool {
    own.term > Term.founding && committed.values.allSatisfy { $0.index <= own.index }
  }
}
