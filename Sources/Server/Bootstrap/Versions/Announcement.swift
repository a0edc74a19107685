package import ApusBase
package import RaftActor
package import StoreActor

/// What a ``Publisher`` tells the cluster through Raft.
package enum Announcement: Equatable, Sendable {
  case member(PublishedMember)
  case clusterVersion(Release)
  case endOfDowngrade

  package enum Encoded: Sendable {
    case legacy(LegacyRequest)
    case request(InternalRequestEnvelope.Kind, Bytes)
  }

  /// - Parameter isLegacy: whether to use a v2 request, because etcd 3.4 panics at the newer ones.
  func encoded(isLegacy: Bool) -> Encoded {
    switch self {
    case .member(let member) where isLegacy:
      return .legacy(.memberAttributes(id: 0, member: member.id, attributes: member.attributesJSON))
    case .member(let member): return .request(.clusterMemberAttributesSet, member.encoded)
    case .clusterVersion(let version) where isLegacy:
      return .legacy(.clusterVersion(id: 0, version: version.description))
    case .clusterVersion(let version):
      var request = ProtobufWriter()
      request.field(1, Bytes(version.description.utf8))
      return .request(.clusterVersionSet, request.bytes)
    // A request without fields says that no downgrade is enabled.
    case .endOfDowngrade: return .request(.downgradeInfoSet, [])
    }
  }
}
