import ApusBase
import ApusConfiguration
package import ApusPeerTransport
import StoreActor

/// How reports travel on the peer port (docs/formats/peer.md).
extension Report {
  package static let path = "/autopilot"

  /// Returns nil unless `json` is a valid report.
  init?(json: Bytes) {
    guard let report = Report(peerJSON: json), report.applicant?.isValid ?? true else { return nil }
    self = report
  }
}

extension ProtocolRuntime {
  /// Sends this process's report, and returns the peer's. Nil if it does not respond.
  package func exchange(_ own: Report, with url: String, timeout: Duration) async throws -> Report?
  {
    let response = try await get(url, Report.path, body: own.peerJSON, timeout: timeout)
    if let response, response.status == 200 { return Report(json: response.body) }
    // etcd only lists its members.
    guard response?.status == 404, let list = try await get(url, "/members", timeout: timeout),
      list.status == 200, let cluster = list.cluster,
      let records = MemberRecord.list(decodingJSON: list.body)
    else { return nil }
    let membership = Membership(members: records, removed: [])
    return .member(MemberReport(view: ClusterView(cluster: cluster, membership)))
  }

  /// Nil unless the peer is a member that knows the removed members too, which etcd does not report.
  package func view(at url: String, timeout: Duration) async throws -> ClusterView? {
    try await get(url, Report.path, timeout: timeout).flatMap { Report(json: $0.body) }?.member?
      .view
  }
}

extension ApplicantReport {
  /// etcd stops for good when it applies a member without a valid ID or URL.
  fileprivate var isValid: Bool {
    id != 0 && !address.name.isEmpty && !address.peerURLs.isEmpty
      && address.peerURLs.allSatisfy { (try? EtcdURL($0))?.description == $0 }
  }
}
