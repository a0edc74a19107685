package import ApusBase
import ApusHTTP
package import ApusPeerTransport
package import RaftActor
package import StoreActor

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
  /// Only release 0.7.0 reads this. Without it, a member would treat its peer's locks like etcd's.
  var stampsLocks: Bool? = true

  package init(owner: WALMetadata, leader: MemberID, lineage: Lineage, sizeBytes: Int64) {
    cluster = owner.clusterID
    id = owner.nodeID
    self.leader = leader
    self.lineage = lineage
    self.sizeBytes = sizeBytes
  }
}

/// What the member at a URL says about its cluster. All decisions on who belongs together, at the
/// start, while a member runs, and before a repair, rest on this one question.
package struct PeerState: Sendable {
  /// The header of `/members` with the fingerprint of the data that a founder began with.
  package static let originHeader = "X-Apus-Origin"

  package let url: String
  package let cluster: ClusterID
  /// Empty while it replays the beginning of its WAL, or waits for its first snapshot.
  package let members: [MemberRecord]
  package let origin: String?
  /// Nil for etcd.
  package let history: HistoryReport?
}

extension ProtocolRuntime {
  /// The states of the members that respond at these peer URLs.
  package func survey(_ urls: [String], timeout: Duration) async throws -> [PeerState] {
    try await urls.concurrentCompactMap { url in
      let responses = try await ["/members", HistoryReport.path].concurrentCompactMap {
        try await get(url, $0, timeout: timeout)
      }
      guard responses.count == 2, responses[0].status == 200, let cluster = responses[0].cluster,
        let members = MemberRecord.list(decodingJSON: responses[0].body)
      else { return nil }
      let history = responses[1].decoded(as: HistoryReport.self)
      guard history?.cluster == cluster || responses[1].status == 404 else { return nil }
      return PeerState(
        url: url, cluster: cluster, members: members,
        origin: responses[0].headers.first(PeerState.originHeader), history: history)
    }
  }
}
