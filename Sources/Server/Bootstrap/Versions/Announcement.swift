package import ApusBase
package import RaftActor
package import StoreActor

/// What a ``Publisher`` tells the cluster through Raft.
package enum Announcement: Equatable, Sendable {
  case member(PublishedMember)
  case clusterVersion(Release)
  case endOfDowngrade

  package struct Encoded: Sendable {
    package let kind: InternalRequestEnvelope.Kind
    package let payload: Bytes
    /// The same as a v2 request, which the entry must hold too if etcd 3.4 may read it.
    package var legacy: LegacyRequest?
  }

  func encoded(forEtcd34: Bool) -> Encoded {
    var encoded = inBothForms
    if !forEtcd34 { encoded.legacy = nil }
    return encoded
  }

  private var inBothForms: Encoded {
    switch self {
    case .member(let member):
      return Encoded(
        kind: .clusterMemberAttributesSet, payload: member.encoded,
        legacy: .memberAttributes(id: 0, member: member.id, attributes: member.attributesJSON))
    case .clusterVersion(let version):
      var request = ProtobufWriter()
      request.field(1, Bytes(version.description.utf8))
      return Encoded(
        kind: .clusterVersionSet, payload: request.bytes,
        legacy: .clusterVersion(id: 0, version: version.description))
    // A request without fields says that no downgrade is enabled.
    case .endOfDowngrade: return Encoded(kind: .downgradeInfoSet, payload: [])
    }
  }
}
