public import ApusActors

extension EtcdURL {
  /// Where a socket for this URL is bound.
  public var listenAddress: ListenAddress {
    if let socketPath { .unix(path: socketPath) } else { .tcp(host: host, port: port) }
  }

  /// Whether the host is an IP address, and neither a loopback nor the unspecified one.
  public var hasExternalAddress: Bool {
    !isUnix && IPLiteral.scope(of: host) == .external
  }
}

extension [EtcdURL] {
  /// Where sockets have to be bound. An address is left out if the socket of another one receives its
  /// connections too. Both must have the same schemes, or plaintext would be served where the
  /// operator has asked for TLS.
  public var listenAddresses: [StreamAddress] {
    func schemes(at address: StreamAddress) -> Set<Bool> {
      Set(filter { $0.listenAddress == address }.map(\.usesTLS))
    }
    func replaces(_ wide: StreamAddress, _ narrow: StreamAddress) -> Bool {
      wide.includes(narrow) && schemes(at: wide) == schemes(at: narrow)
    }
    var addresses: [StreamAddress] = []
    for address in map(\.listenAddress) where !addresses.contains(where: { replaces($0, address) })
    {
      addresses.removeAll { replaces(address, $0) }
      addresses.append(address)
    }
    return addresses
  }
}

extension StreamAddress {
  /// A ``Listener`` on `0.0.0.0` or `[::]` accepts connections to all addresses of both families.
  fileprivate func includes(_ other: StreamAddress) -> Bool {
    guard self != other else { return true }
    guard case .tcp(let host, let port) = self, case .tcp(let otherHost, let otherPort) = other,
      port == otherPort, port != 0
    else { return false }
    return Listener.isWildcard(host) || Listener.ip(of: host) == Listener.ip(of: otherHost)
  }
}
