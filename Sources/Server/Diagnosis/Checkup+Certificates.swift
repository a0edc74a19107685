// Whether TLS connections will still be possible next month.

import ApusBase

extension Checkup {
  private static let certificateDaysMin = 30.0
  private static let certificateDaysCritical = 2.0

  /// One certificate, with everything that uses it.
  private struct Certificate {
    /// `the peer certificate "CN=n1" in /etc/apus/peer.pem`
    let name: String
    let end: Double
    /// Whether connections are certain to fail when it expires. A bundle may hold an old CA
    /// together with its successor.
    let isEssential: Bool
    var users: [String]
  }

  static func certificates(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("certificates")
    var all: [Certificate] = []
    for certificate in figures.reports.flatMap(reported) + figures.members.compactMap(presented) {
      if let index = all.firstIndex(where: {
        ($0.name, $0.end) == (certificate.name, certificate.end)
      }) {
        all[index].users += certificate.users.filter { !all[index].users.contains($0) }
      } else {
        all.append(certificate)
      }
    }
    for certificate in all.sorted(by: { $0.end < $1.end }) {
      let seconds = certificate.end - figures.time
      guard seconds < certificateDaysMin * 86_400 else { break }
      let time = NumberText.time(seconds: seconds.magnitude)
      outcome.warn(
        "\(certificate.name) of \(certificate.users.joined(separator: ", ")) "
          + (seconds < 0 ? "expired \(time) ago" : "expires in \(time)"),
        certificate.isEssential
          ? "renew it (apusutl cert renew, if apusutl issued it) and replace the file; Apus reloads "
            + "it without a restart"
          : "reissue every certificate that depends on this CA, then remove it from the file",
        isCritical: certificate.isEssential && seconds < certificateDaysCritical * 86_400)
    }
    let silent = figures.members.filter { $0.isResponsive && $0.apusVersion == nil }
    if !silent.isEmpty {
      outcome.unseen = ["peer certificates and CAs: not reported by \(silent.labels)"]
    }
    if let first = all.map(\.end).min() {
      outcome.seen = "valid for at least \(whole((first - figures.time) / 86_400)) days"
    } else if figures.members.contains(where: { $0.apusVersion != nil }) {
      outcome.seen = "none in use"
    } else if silent.isEmpty {
      outcome.unseen = ["no member answers"]
    }
    return outcome
  }

  private static func reported(by name: String, _ metrics: Metrics) -> [Certificate] {
    let all = metrics.certificates
    return all.map { series in
      let isCA = series["kind"] == "ca"
      let hasSuccessor = all.contains {
        $0["kind"] == "ca" && $0["path"] == series["path"] && $0.value > series.value
      }
      return Certificate(
        name: "the \(series["use"] ?? "") \(isCA ? "CA" : "certificate") "
          + "\((series["subject"] ?? "").goQuoted) in \(series["path"] ?? "")",
        end: series.value, isEssential: !(isCA && hasSuccessor), users: [name])
    }
  }

  /// The certificate of the TLS handshake, unless the member reports it itself. It is the only one
  /// that etcd or a proxy reveals.
  private static func presented(by member: MemberFigures) -> Certificate? {
    guard let end = member.certificateEnd.map(Double.init),
      member.metrics?.certificates.contains(where: { $0.value == end }) != true
    else { return nil }
    return Certificate(
      name: "the certificate", end: end, isEssential: true,
      users: ["\(member.label) (\(member.endpoint))"])
  }
}

extension Metrics {
  fileprivate var certificates: [Series] { series("apus_certificate_expiry_timestamp_seconds") }
}
