package import ApusBase
import ApusCompatibility
import ApusConfiguration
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
}
