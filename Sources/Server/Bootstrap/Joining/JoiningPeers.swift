package import ApusBase
package import ApusPeerTransport
import RaftActor
package import StoreActor

/// Whom to connect to: the members, and for a member that is about to join, those that the running
/// cluster has told it of, until its own log has caught up with its addition.
package struct JoiningPeers: Sendable {
  package let local: MemberID
  /// What the cluster told; empty for a member that knows its cluster already.
  let told: [PeerMember]

  package init(local: MemberID, told: [PeerMember]) {
    self.local = local
    self.told = told
  }

  package func peers(of membership: Membership) -> [PeerMember] {
    guard !told.isEmpty, membership[id: local] == nil else { return membership.peers }
    let told = told.filter { !membership.removed.contains($0.id) }
    // The log begins with older memberships: addresses in them may be out of date.
    return told
      + membership.peers.filter { known in !told.contains { $0.id == known.id } }
  }
}

extension Membership {
  /// Whom to connect to, and how.
  var peers: [PeerMember] { members.map { PeerMember(id: $0.id, urls: $0.peerURLs) } }

  /// The same before the first entries are applied, which name the members of a new cluster.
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
