package import ApusAutopilot
package import ApusBase
import ApusConfiguration
import ApusHTTP
package import ApusPeerTransport
import FoundationEssentials
import StoreActor

/// How reports travel on the peer port (docs/formats/peer.md).
extension Report {
  package static let path = "/autopilot"
  /// Asked if ``path`` is not found: etcd and earlier releases of Apus only list their members.
  package static let fallbackPath = "/members"

  package var json: Bytes { (try? JSONEncoder().encode(self)).map { Bytes($0) } ?? [] }

  /// Returns nil unless `json` is a valid report.
  package init?(json: Bytes) {
    guard let report = try? JSONDecoder().decode(Report.self, from: Data(json)),
      report.applicant?.isValid ?? true
    else { return nil }
    self = report
  }

  /// Reads the response to a request for ``path`` or ``fallbackPath``.
  package init?(_ response: PeerResponse) {
    guard response.status == 200 else { return nil }
    guard let records = MemberRecord.list(decodingJSON: response.body) else {
      self.init(json: response.body)
      return
    }
    let header = response.headers.first("X-Etcd-Cluster-ID")
    guard let cluster = header.flatMap({ ClusterID($0, radix: 16) }) else { return nil }
    let membership = Membership(members: records, removed: [], clusterVersion: nil)
    self = .member(MemberReport(view: ClusterView(cluster: cluster, membership)))
  }
}

extension ApplicantReport {
  /// etcd stops for good when it applies a member without a valid ID or URL.
  fileprivate var isValid: Bool {
    id != 0 && !address.name.isEmpty && !address.peerURLs.isEmpty
      && address.peerURLs.allSatisfy { (try? EtcdURL($0))?.description == $0 }
  }
}
