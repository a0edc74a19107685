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
  /// Where sockets have to be bound, each place once: two URLs may differ in their scheme alone.
  public var listenAddresses: [StreamAddress] {
    var addresses: [StreamAddress] = []
    for url in self where !addresses.contains(url.listenAddress) {
      addresses.append(url.listenAddress)
    }
    return addresses
  }
}
