import ApusActors
import ApusBase
import ApusObservability
import ApusPeerTransport
import ApusTLS

/// Says in the log who could not connect, and whose certificate is weak, at a bounded rate. Loop thread.
final class HandshakeLog {
  private static let linesPerSecondMax = 20
  /// Weak certificates that are remembered: each is named once.
  private static let weakMax = 1000

  private let message: String
  private let log: EtcdLogger
  private let loop: EventLoop
  private var secondEnd = Instant.zero
  private var lines = 0
  private var suppressed = 0
  private var weak: Set<String> = []

  init(endpoint: String, log: EtcdLogger, loop: EventLoop) {
    message = "rejected connection on \(endpoint) endpoint"
    self.log = log
    self.loop = loop
  }

  func note(_ rejection: TLSRejection) {
    let now = Instant.now
    if now >= secondEnd { (secondEnd, lines) = (now + .seconds(1), 0) }
    lines += 1
    guard lines <= Self.linesPerSecondMax else {
      suppressed += 1
      return
    }
    var fields = [
      ("remote-addr", rejection.remoteAddress), ("server-name", rejection.serverName),
    ]
    if let certificate = rejection.certificate {
      fields.append(("ip-addresses", certificate.ipAddresses.joined(separator: ",")))
      fields.append(("dns-names", certificate.dnsNames.joined(separator: ",")))
    }
    fields.append(("error", rejection.error.description))
    if suppressed > 0 {
      fields.append(("not-logged-before", "\(suppressed)"))
      suppressed = 0
    }
    log.sink.write(
      level: rejection.isQuiet ? .debug : .warn, logger: log.name, file: #fileID, line: #line,
      message: message
    ) { line in
      for (key, value) in fields { line.add(key, value) }
    }
  }

  func note(weak certificate: TLSCertificate, from address: String) {
    guard weak.count < Self.weakMax, weak.insert(certificate.serial).inserted else { return }
    log.warn(
      "client certificate is weak; replace it", ("remote-addr", address),
      ("common-name", certificate.commonName), ("serial", certificate.serial),
      ("reason", certificate.weakness ?? ""))
  }
}
