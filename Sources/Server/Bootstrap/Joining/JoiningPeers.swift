package import ApusBase
package import ApusPeerTransport
import RaftActor
package import StoreActor

/// Determines the peers to connect to. A joining member also uses the member list that the cluster
/// returned, until it has applied its own addition.
package struct JoiningPeers: Sendable {
  package let local: MemberID
  /// The member list that the cluster returned. Empty unless this member is joining.
  let told: [PeerMember]

  package init(local: MemberID, told: [PeerMember]) {
    self.local = local
    self.told = told
  }

  package func peers(of membership: Membership) -> [PeerMember] {
    guard !told.isEmpty, membership[id: local] == nil else { return membership.peers }
    let told = told.filter { !membership.removed.contains($0.id) }
    // Prefer that list, because early Raft entries may hold outdated addresses.
    return told
      + membership.peers.filter { known in !told.contains { $0.id == known.id } }
  }
}

extension Membership {
  /// The IDs and peer URLs of all members.
  var peers: [PeerMember] { members.map { PeerMember(id: $0.id, urls: $0.peerURLs) } }

  /// The peers to connect to at startup. In a new cluster they come from the first Raft entries,
  /// which are not applied yet.
  package func peers(beside storage: MemberStorage) -> [PeerMember] {
    guard members.isEmpty, storage.joins.isEmpty else {
      return JoiningPeers(local: storage.member, told: storage.joins).peers(of: self)
    }
    return storage.entries.prefix { $0.kind == .configurationChange }.compactMap { entry in
      guard let change = try? ConfChange(decoding: entry.data),
        let context = try? MemberContext(decoding: change.context)
      else { return nil }
      return PeerMember(id: context.record.id, urls: context.record.peerURLs)
    }
  }
}
