// The certificates of a cluster with `tls: auto`.

import ApusActors
import ApusCertificates
import ApusConfiguration
import ApusTLS

extension Supervisor {
  private static let renewalPeriod: Duration = .seconds(3600)
  private static let clientName = "root"

  /// Creates the certificates that are missing, and renews those that expire soon.
  func maintainCertificates(of file: ClusterFile) throws(ControlError) {
    guard let path = file.certificateDirectory else { return }
    do throws(TLSError) {
      var subjects = [try CertificateSubject(client: Self.clientName)]
      for plan in file.members {
        let hosts = [plan.peerURL, plan.clientURL].filter { !$0.isWildcard }.map(\.host)
        subjects.append(try CertificateSubject(member: plan.name, hosts: hosts))
      }
      try CertificateDirectory(path: path, creating: true).maintain(subjects)
    } catch {
      throw ControlError("cannot create or renew the certificates for `tls: auto`: \(error)")
    }
  }

  /// Members reload renewed files by themselves.
  func scheduleCertificateRenewal() {
    guard cluster.certificateDirectory != nil else { return }
    LoopTimer(loop: loop) {
      do { try self.maintainCertificates(of: self.cluster) } catch {
        self.console.print("launcher: \(error)")
      }
    }.schedule(after: Self.renewalPeriod, every: Self.renewalPeriod)
  }

  /// Tells the user how to connect; empty without `tls: auto`.
  var clientCertificateAdvice: [String] {
    guard let path = cluster.certificateDirectory,
      let settings = try? FolderSettings(
        folder: CertificateFolder(.client, name: Self.clientName, in: path).path)
    else { return [] }
    return ["Clients need a certificate. For apusctl and etcdctl, run:"]
      + settings.lines(.env).map { "  " + $0 } + [""]
  }
}
