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
  /// False while it knows of damage in its store.
  package var isIntact = true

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

  /// What several members have responded.
  package struct Survey: Sendable {
    package let reports: [HistoryReport]
    /// The URLs at which etcd or an earlier release has responded.
    package let unsupported: [String]

    package init(reports: [HistoryReport], unsupported: [String] = []) {
      self.reports = reports
      self.unsupported = unsupported
    }
  }

  /// Asks the members at these peer URLs. Blocks.
  package static func survey(from urls: [String], dialing: PeerDialer, timeout: Duration) throws
    -> Survey
  {
    let urls = urls.compactMap { try? EtcdURL($0) }
    let responses = try PeerPages.get(
      urls.map { PeerPages.Page(url: $0, target: path) }, dialing: dialing, timeout: timeout)
    return Survey(
      reports: responses.compactMap(Self.init),
      unsupported: zip(urls, responses).filter { $1?.status == 404 }.map(\.0.description))
  }
}
