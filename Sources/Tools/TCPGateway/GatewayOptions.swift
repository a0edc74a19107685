import ApusActors
import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusObservability

/// The flags of `gateway start`, with the names resolved.
struct GatewayOptions {
  private typealias Flag = ApusCommandKit.FlagSpec

  static let flags: [ApusCommandKit.FlagSpec] = [
    Flag("listen-addr", .string, "127.0.0.1:23790", "address on which to accept clients"),
    Flag("endpoints", .list, "127.0.0.1:2379", "comma-separated client addresses of the members"),
    Flag("retry-delay", .duration, "1m0s", "time between attempts to reach a failed endpoint"),
    Flag("discovery-srv", .string, "", "DNS domain whose SRV records name the endpoints"),
    Flag("discovery-srv-name", .string, "", "suffix of the service name in the SRV query"),
    .toggle("insecure-discovery", "also accept SRV records of endpoints without TLS"),
    Flag("trusted-ca-file", .string, "", "accepted, has no effect: clients verify the members"),
  ]

  let listenAddress: ListenAddress
  let endpoints: [ServiceRecord]
  let retryDelay: Duration

  /// Blocks while the resolver works.
  init(_ flags: ApusCommandKit.FlagValues, log: EtcdLogger) throws {
    let listen = flags.string("listen-addr")
    guard let url = try? EtcdURL("http://" + listen), UInt16(url.portText) != nil else {
      throw ConfigurationError("failed to validate listen address: \(listen); expected HOST:PORT")
    }
    let host = try BlockingResolver.address(of: url.host.isEmpty ? "0.0.0.0" : url.host)
    listenAddress = .tcp(host: host, port: url.port)

    let discovered = try Self.discover(flags, log)
    endpoints = discovered.isEmpty ? try flags.list("endpoints").map(Self.endpoint) : discovered
    guard !endpoints.isEmpty else { throw ConfigurationError("no endpoints found") }
    for endpoint in endpoints {
      let address = try BlockingResolver.address(of: endpoint.host)
      // A wildcard listener also receives on loopback, and Linux dials a wildcard as loopback.
      let scopes = Set([host, address].map(IPLiteral.scope))
      let isSame = address == host || (scopes.contains(.unspecified) && !scopes.contains(.external))
      guard endpoint.port != url.port || !isSame else {
        throw ConfigurationError(
          "SRV or endpoint (\(endpoint.address)) should not resolve to the gateway listen addr "
            + "(\(listen))")
      }
    }

    let delay = flags.duration("retry-delay")
    guard delay >= .zero else { throw ConfigurationError("--retry-delay must not be negative") }
    // In etcd, zero means five minutes.
    retryDelay = delay == .zero ? .seconds(300) : max(delay, .milliseconds(1))
  }

  /// Parses `HOST`, `HOST:PORT`, or either behind `http://` or `https://`.
  private static func endpoint(_ text: String) throws -> ServiceRecord {
    var written = text.filter { !$0.isWhitespace }
    if written.hasSuffix("/") { written.removeLast() }
    if !written.contains("://") { written = "http://" + written }
    guard let url = (try? EtcdURL(written)) ?? (try? EtcdURL(written + ":2379")), !url.isUnix,
      url.port != 0, !url.host.isEmpty
    else { throw ConfigurationError("error parsing endpoint \(text.goQuoted); expected HOST:PORT") }
    return ServiceRecord(host: url.host, port: url.port)
  }

  private static func discover(
    _ flags: ApusCommandKit.FlagValues, _ log: EtcdLogger
  ) throws -> [ServiceRecord] {
    if flags.isSet("trusted-ca-file") {
      log.warn(
        "flag has no effect", ("flag", "trusted-ca-file"),
        ("reason", "the gateway forwards TLS unchanged, and each client verifies the member"))
    }
    let domain = flags.string("discovery-srv")
    guard !domain.isEmpty else { return [] }
    let found = try ClientServices(domain: domain, suffix: flags.string("discovery-srv-name"))
    let acceptsPlain = flags.bool("insecure-discovery")
    if !acceptsPlain, !found.plain.isEmpty {
      log.warn(
        "ignoring discovered endpoints without TLS; --insecure-discovery accepts them",
        ("endpoints", found.plain.map(\.address.description)))
    }
    let records = found.secure + (acceptsPlain ? found.plain : [])
    log.info(
      "discovered cluster from SRV", ("srv-server", domain),
      ("endpoints", records.map(\.address.description)))
    return records
  }
}
