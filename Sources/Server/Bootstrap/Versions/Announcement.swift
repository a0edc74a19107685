package import ApusBase
import ApusCompatibility
package import ApusConfiguration
package import RaftActor
import StoreActor

/// The request that carries an announcement through Raft.
package struct EncodedAnnouncement: Sendable {
  package let kind: InternalRequestEnvelope.Kind
  package let payload: Bytes
  /// The same as a v2 request, which the entry must hold too if etcd 3.4 may read it.
  package var legacy: LegacyRequest?

  init(_ announcement: Announcement, by member: PublishedMember) {
    switch announcement {
    case .member(let rule):
      var member = member
      member.rule = rule
      (kind, payload) = (.clusterMemberAttributesSet, member.encoded)
      legacy = .memberAttributes(id: 0, member: member.id, attributes: member.attributesJSON)
    case .clusterVersion(let version):
      var request = ProtobufWriter()
      request.field(1, Bytes(version.description.utf8))
      (kind, payload) = (.clusterVersionSet, request.bytes)
      legacy = .clusterVersion(id: 0, version: version.description)
    // A request without fields says that no downgrade is enabled.
    case .endOfDowngrade: (kind, payload) = (.downgradeInfoSet, [])
    }
  }
}

extension PublishedMember {
  init(_ id: MemberID, _ configuration: MemberConfiguration) {
    self.init(
      id: id, name: configuration.name,
      clientURLs: configuration.advertiseClientURLs.map(\.description))
  }

  fileprivate var introduction: Bytes? {
    let request = EncodedAnnouncement(.member(nil), by: self)
    // Nobody waits for the result, so any request ID will do that no other request has.
    return request.legacy?.entry(id: ~id, repeating: request.kind, request.payload)
  }

  /// Repeats a client URL, which a configuration of Apus never does. The mark must be readable at an
  /// etcd peer, and etcd keeps only a name and the URLs, as they are (`UpdateAttributes` in
  /// membership/cluster.go). The regular announcement replaces it.
  fileprivate var provisional: Self {
    Self(id: id, name: name, clientURLs: clientURLs + clientURLs.suffix(1))
  }
}

extension MemberRecord {
  /// Whether it is listed only by its provisional introduction as a first leader.
  var isProvisional: Bool { Set(clientURLs).count < clientURLs.count }
}

extension StartingPoint {
  /// Tells Raft whether this member is new, and how it introduces itself. The entry has both forms,
  /// because the member does not know its peers' releases yet.
  ///
  /// A member that joins has no introduction before it holds its own addition. While it waits for its
  /// data, it must not count as started, and may begin again with an empty directory.
  package func introduce(
    _ configuration: MemberConfiguration, in raft: inout RaftCore.Configuration
  ) {
    raft.isNew = isUnlisted
    guard needsIntroduction else { return }
    let own = PublishedMember(peers.local, configuration)
    guard let plain = own.introduction, let provisional = own.provisional.introduction else {
      return
    }
    raft.introduction = .init(plain: plain, provisional: provisional)
  }
}
