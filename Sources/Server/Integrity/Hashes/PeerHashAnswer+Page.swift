package import ApusBase
import ApusHTTP
package import ApusPeerTransport
package import RaftActor
import StoreActor

extension ProtocolRuntime {
  /// Asks a member of Apus or etcd for its hash at a revision.
  ///
  /// - Parameter isComputed: the answer must come from the data that the member holds now, and not
  ///   from what a compaction has cached. etcd ignores this.
  package func hash(
    of url: String, at revision: Int64, isComputed: Bool, asker: WALMetadata, timeout: Duration
  ) async throws -> PeerHashAnswer {
    let body = "{\"revision\":\(revision)\(isComputed ? ",\"computed\":true" : "")}"
    var query = PeerQuery(url, "/members/hashkv", body: Bytes(body.utf8), timeout: timeout)
    query.headers = [
      HTTPField("X-Etcd-Cluster-ID", asker.clusterID.hex),
      HTTPField("X-Server-From", asker.nodeID.hex),
    ]
    return PeerHashAnswer(try await send(query), cluster: asker.clusterID)
  }
}

extension PeerHashAnswer {
  /// The page as etcd writes it. Zeros may be left out.
  private struct Page: Decodable {
    struct Header: Decodable { var revision: Int64? }

    var header: Header?
    var hash: UInt32?
    var compactRevision: Int64?
    var hashRevision: Int64?

    enum CodingKeys: String, CodingKey {
      case header, hash
      case compactRevision = "compact_revision"
      case hashRevision = "hash_revision"
    }
  }

  init(status: Int, body: Bytes) {
    guard status == 200 else {
      let text = String(decoding: body, as: UTF8.self)
      if text.contains("future revision") {
        self = .behind
      } else if text.contains("has been compacted") {
        self = .compacted
      } else {
        self = .unreachable("status \(status): \(text)")
      }
      return
    }
    guard let page = Page(peerJSON: body) else {
      self = .unreachable("unreadable answer")
      return
    }
    let current = page.header?.revision ?? 0
    self = .hash(
      MemberHash(
        hash: KeyValueHash(
          hash: page.hash ?? 0, revision: page.hashRevision ?? 0,
          compactRevision: page.compactRevision ?? 0),
        current: current))
  }

  /// - Parameter cluster: an address may have passed to a member of another one, whose data say nothing.
  ///   etcd before 3.5.10 answers without a look at who asks.
  package init(_ result: Result<PeerResponse, PeerError>, cluster: ClusterID) {
    switch result {
    case .success(let response):
      if let other = response.headers.first("X-Etcd-Cluster-ID"), other != cluster.hex {
        self = .unreachable("\(PeerRefusal.clusterMismatchText): \(other)")
      } else {
        self.init(status: response.status, body: response.body)
      }
    case .failure(let error): self = .unreachable("\(error)")
    }
  }
}
