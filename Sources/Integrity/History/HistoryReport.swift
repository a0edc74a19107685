package import ApusBase
import ApusConfiguration
package import ApusPeerTransport
import FoundationEssentials
package import RaftActor

/// What a member says at ``path`` about the history that it holds (docs/formats/peer.md).
package struct HistoryReport: Codable, Sendable {
  package static let path = "/history"

  package var cluster: ClusterID
  package var id: MemberID
  /// 0 if it knows no leader.
  package var leader: MemberID
  /// Of the entries that it knows to be committed.
  package var lineage: Lineage
  package var sizeBytes: Int64

  package init(owner: WALMetadata, leader: MemberID, lineage: Lineage, sizeBytes: Int64) {
    cluster = owner.clusterID
    id = owner.nodeID
    self.leader = leader
    self.lineage = lineage
    self.sizeBytes = sizeBytes
  }

  /// Returns nil for etcd and earlier releases of Apus, which have no such page.
  init?(_ response: PeerResponse?) {
    guard let response, response.status == 200,
      let report = try? JSONDecoder().decode(Self.self, from: Data(response.body))
    else { return nil }
    self = report
  }

  var encoded: Bytes { Bytes((try? JSONEncoder().encode(self)) ?? Data()) }

  /// The reports of the members that respond at these peer URLs. Blocks.
  package static func fetch(
    from urls: [String], dialing: PeerDialer, timeout: Duration
  ) throws -> [HistoryReport] {
    let pages = urls.compactMap { try? PeerPages.Page(url: EtcdURL($0), target: path) }
    return try PeerPages.get(pages, dialing: dialing, timeout: timeout).compactMap(Self.init)
  }
}
