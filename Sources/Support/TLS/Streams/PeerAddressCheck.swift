import ApusActors

/// Whether a certificate belongs to the address that its owner connects from, by etcd's rules: the
/// address is in it, or one of its names leads there, or the address has one of its names.
///
/// Loop thread only.
final class PeerAddressCheck {
  private let ip: String
  private let names: [String]
  private var completion: ((TLSError?) -> Void)?
  /// Questions that are not answered yet.
  private var open = 0

  /// - Parameters:
  ///   - address: `ip:port` of the other end.
  ///   - completion: called once on the loop, at once where no name has to be looked up: nil if it
  ///     does, or why not.
  static func run(
    _ certificate: TLSCertificate, from address: String, loop: EventLoop,
    completion: @escaping (TLSError?) -> Void
  ) {
    let ip = hostOfAddress(address)
    let names = certificate.dnsNames
    if names.isEmpty && certificate.ipAddresses.isEmpty { return completion(nil) }
    if certificate.ipAddresses.contains(ip) { return completion(nil) }
    if names.isEmpty {
      let valid = certificate.ipAddresses.joined(separator: ", ")
      return completion(TLSError("x509: certificate is valid for \(valid), not \(ip)"))
    }
    PeerAddressCheck(ip, names, completion).ask(loop)
  }

  private init(_ ip: String, _ names: [String], _ completion: @escaping (TLSError?) -> Void) {
    self.ip = ip
    self.names = names
    self.completion = completion
  }

  /// Asks everything at the same time: the other member gives up before a name server that is silent
  /// has been waited for.
  private func ask(_ loop: EventLoop) {
    let hosts = names.filter { !$0.hasPrefix("*.") }
    open = 1 + hosts.count
    NameLookup.names(of: ip, loop: loop) { [self] found in
      answered(found.contains { name in names.contains { Self.matches(name, $0) } })
    }
    for host in hosts {
      NameLookup.addresses(of: host, loop: loop) { [self] in answered($0.contains(ip)) }
    }
  }

  private func answered(_ fits: Bool) {
    open -= 1
    guard fits || open == 0, let completion else { return }
    self.completion = nil
    let list = names.map { "\"\($0)\"" }.joined(separator: " ")
    completion(fits ? nil : TLSError("tls: \"\(ip)\" does not match any of DNSNames [\(list)]"))
  }

  /// A wildcard stands for any number of labels here, as in etcd: the authority has vouched for the
  /// certificate already.
  static func matches(_ name: String, _ pattern: String) -> Bool {
    let name = withoutFinalDot(name).lowercased()
    let pattern = withoutFinalDot(pattern).lowercased()
    return pattern.hasPrefix("*.") ? name.hasSuffix(pattern.dropFirst()) : name == pattern
  }
}
