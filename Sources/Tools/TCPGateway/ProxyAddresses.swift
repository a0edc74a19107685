package import ApusActors
package import ApusCommandKit
import ApusConfiguration
package import ApusObservability

/// Where the gateway or the gRPC proxy listens, and how it finds the members. All of it blocks
/// while the resolver works.
package struct ProxyAddresses {
  private typealias Flag = ApusCommandKit.FlagSpec

  package static let flags: [ApusCommandKit.FlagSpec] = [
    Flag("listen-addr", .string, "127.0.0.1:23790", "address on which to accept clients"),
    Flag("endpoints", .list, "127.0.0.1:2379", "comma-separated client addresses of the members"),
    Flag("discovery-srv", .string, "", "DNS domain whose SRV records name the endpoints"),
    Flag("discovery-srv-name", .string, "", "suffix of the service name in the SRV query"),
    .toggle("insecure-discovery", "also accept SRV records of endpoints without TLS"),
  ]

  /// The host of `--listen-addr` as it was written, and its IP address.
  package let hostName: String
  private let host: String
  private let port: UInt16
  /// The endpoints that SRV records name, with and without TLS.
  package private(set) var discovered: (secure: [ServiceRecord], plain: [ServiceRecord]) = ([], [])

  package var listenAddress: ListenAddress { .tcp(host: host, port: port) }

  package init(_ flags: ApusCommandKit.FlagValues, log: EtcdLogger) throws {
    let listen = flags.string("listen-addr")
    guard let url = try? EtcdURL("http://" + listen), let port = UInt16(url.portText) else {
      throw ConfigurationError("failed to validate listen address: \(listen); expected HOST:PORT")
    }
    hostName = url.host
    host = try BlockingResolver.address(of: url.host.isEmpty ? "0.0.0.0" : url.host)
    self.port = port

    let domain = flags.string("discovery-srv")
    guard !domain.isEmpty else { return }
    let found = try ClientServices(domain: domain, suffix: flags.string("discovery-srv-name"))
    let acceptsPlain = flags.bool("insecure-discovery")
    if !acceptsPlain, !found.plain.isEmpty {
      log.warn(
        "ignoring discovered endpoints without TLS; --insecure-discovery accepts them",
        ("endpoints", found.plain.map(\.address.description)))
    }
    discovered = (found.secure, acceptsPlain ? found.plain : [])
    log.info(
      "discovered cluster from SRV", ("srv-server", domain),
      ("endpoints", (discovered.secure + discovered.plain).map(\.address.description)))
  }

  /// Whether a connection to this IP address and port would arrive at the proxy itself.
  package func leadsHere(_ address: String, port: UInt16) -> Bool {
    // A wildcard listener also receives on loopback, and Linux dials a wildcard as loopback.
    let scopes = Set([host, address].map(IPLiteral.scope))
    return port == self.port
      && (address == host || (scopes.contains(.unspecified) && !scopes.contains(.external)))
  }
}
