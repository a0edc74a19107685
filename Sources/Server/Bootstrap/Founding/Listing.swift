import ApusBase
import ApusCompatibility
package import ApusConfiguration
import ApusIntegrity
package import RaftActor
import StoreActor

/// How a peer lists a member's client URLs, which the member publishes before it serves.
///
/// A first leader's introduction is provisional, because a plain one could get it refused after a
/// crash. A rule about when its own copy counts would end with its term. The price is that an etcd
/// member shows one of its URLs twice until the regular announcement, or until its next start.
enum Listing: CaseIterable {
  case absent
  /// By the introduction of a first leader, which may have lost that entry in a crash.
  case provisional
  case regular

  init(of member: MemberID, by peer: PeerState) {
    let urls = peer.members.first { $0.id == member }?.clientURLs ?? []
    self = urls.isEmpty ? .absent : Set(urls).count < urls.count ? .provisional : .regular
  }
}

extension PublishedMember {
  /// Repeats a client URL, which a configuration of Apus never does. The mark must be readable at an
  /// etcd peer, and etcd keeps only a name and the URLs, as they are (`UpdateAttributes` in
  /// membership/cluster.go). The regular announcement replaces it.
  fileprivate var provisional: Self {
    Self(id: id, name: name, clientURLs: clientURLs + clientURLs.suffix(1))
  }

  /// The entry has the forms of both etcd 3.4 and later, because the peers' releases are not known yet.
  fileprivate var introduction: Bytes? {
    let request = EncodedAnnouncement(.member(nil), by: self)
    // Nobody waits for the result, so any request ID will do that no other request has.
    return request.legacy?.entry(id: ~id, repeating: request.kind, request.payload)
  }
}

extension StartingPoint {
  /// Sets whether this member is new to Raft, and the entries with which it asks to be listed.
  ///
  /// A member that joins has no introduction before it holds its own addition. While it waits for its
  /// data, it must not count as started, and may begin again with an empty directory.
  package func introduce(
    _ configuration: MemberConfiguration, in raft: inout RaftCore.Configuration
  ) {
    raft.isNew = isUnlisted
    let own = PublishedMember(peers.local, configuration)
    guard needsIntroduction, let plain = own.introduction,
      let provisional = own.provisional.introduction
    else { return }
    raft.introduction = .init(plain: plain, provisional: provisional)
  }
}
