package import ApusBase
package import ApusPeerTransport
package import StoreActor

/// Determines the peers to connect to, also while the store's membership lags behind what the
/// member knew at its start.
package struct JoiningPeers: Sendable {
  package let local: MemberID
  /// The member list that the cluster returned. Empty unless this member is joining.
  let told: [PeerMember]
  /// The members in the first Raft entries, if those are not applied yet.
  var founders: [PeerMember] = []
  /// The members that committed entries remove. A copy that was forced into a cluster of its own
  /// must not dial them even once, because they would take it for the original.
  package internal(set) var removed: [MemberID] = []
  /// Those of `removed` that must not be told (see `Membership.abandoned`).
  package internal(set) var abandoned: [MemberID] = []

  package func peers(of membership: Membership) -> [PeerMember] {
    // That list comes first, because early Raft entries may hold outdated addresses.
    let told = membership[id: local] == nil ? told : []
    let known = membership.members.isEmpty ? founders : membership.members.map(\.peer)
    return (told + known.filter { peer in !told.contains { $0.id == peer.id } })
      .filter { !removed.contains($0.id) && !membership.removed.contains($0.id) }
  }
}

extension MemberRecord {
  var peer: PeerMember { PeerMember(id: id, urls: peerURLs, isLearner: isLearner) }
}
