import ApusBase
import ApusIntegrity
import RaftActor
import StoreActor

/// A peer says that this member was removed, and the member has no leader that says otherwise.
///
/// etcd believes any peer. But a peer that was started with `--force-new-cluster` says the same to
/// everybody, and must not end a cluster that works without it.
struct RemovalReport {
  let member: MemberID
  let accuser: MemberID
  /// As this member knows it.
  let membership: Membership
  let committed: Lineage
  /// Whether the member has had a leader since it started.
  let hasServed: Bool
  /// Whether it has served despite this accuser. The silence of other peers then proves nothing.
  let isRefuted: Bool

  /// - Parameter answers: of the peers that respond.
  func isCredible(_ answers: [PeerState]) -> Bool {
    func state(of id: MemberID) -> PeerState? {
      answers.first { membership[id: id]?.peerURLs.contains($0.url) == true }
    }
    // Without a forced start, only a quorum can have continued this member's log.
    if let theirs = state(of: accuser)?.history?.lineage, theirs.index > committed.index,
      theirs.coverage(of: committed) == .complete, !theirs.wasForced(after: committed.index)
    {
      return true
    }
    guard !membership.isLearner(accuser), !isRefuted else { return false }
    let voters = membership.confState.voters
    let allies = voters.filter { $0 != member && $0 != accuser }.compactMap(state)
      .filter { $0.members.contains { $0.id == member } }
    guard allies.count + (voters.contains(member) ? 1 : 0) > voters.count / 2 else { return true }
    // Members that come back after a voter was forced must not open a second cluster beside it.
    // etcd does not tell its peers whether it has a leader.
    return !hasServed && allies.allSatisfy { $0.history?.leader == 0 }
  }
}
