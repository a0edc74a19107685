import ApusActors
import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusObservability

/// The flags of `gateway start`, with the names resolved.
struct GatewayOptions {
  private typealias Flag = ApusCommandKit.FlagSpec

  static let flags: [ApusCommandKit.FlagSpec] =
    ProxyAddresses.flags + [
      Flag("retry-delay", .duration, "1m0s", "time between attempts to reach a failed endpoint"),
      Flag("trusted-ca-file", .string, "", "accepted, has no effect: clients verify the members"),
    ]

  let listenAddress: ListenAddress
  let endpoints: [ServiceRecord]
  let retryDelay: Duration

  /// Blocks while the resolver works.
  init(_ flags: ApusCommandKit.FlagValues, log: EtcdLogger) throws {
    if flags.isSet("trusted-ca-file") {
      log.warn(
        "flag has no effect", ("flag", "trusted-ca-file"),
        ("reason", "the gateway forwards TLS unchanged, and each client verifies the member"))
    }
    let addresses = try ProxyAddresses(flags, log: log)
    listenAddress = addresses.listenAddress
    let discovered = addresses.discovered.secure + addresses.discovered.plain
    endpoints = discovered.isEmpty ? try flags.list("endpoints").map(Self.endpoint) : discovered
    guard !endpoints.isEmpty else { throw ConfigurationError("no endpoints found") }
    for endpoint in endpoints
    where addresses.leadsHere(try BlockingResolver.address(of: endpoint.host), port: endpoint.port)
    {
      throw ConfigurationError(
        "SRV or endpoint (\(endpoint.address)) should not resolve to the gateway listen addr "
          + "(\(flags.string("listen-addr")))")
    }

    let delay = flags.duration("retry-delay")
    guard delay >= .zero else { throw ConfigurationError("--retry-delay must not be negative") }
    // In etcd, zero means five minutes.
    retryDelay = delay == .zero ? .seconds(300) : max(delay, .milliseconds(1))
  }

  /// Parses `HOST`, `HOST:PORT`, or either behind `http://` or `https://`.
  private static func endpoint(_ text: String) throws -> ServiceRecord {
    guard !Secrets.hasLogin(text) else { throw ConfigurationError(Secrets.loginProblem) }
    var written = text.filter { !$0.isWhitespace }
    if written.hasSuffix("/") { written.removeLast() }
    if !written.contains("://") { written = "http://" + written }
    guard let url = (try? EtcdURL(written)) ?? (try? EtcdURL(written + ":2379")), !url.isUnix,
      url.port != 0, !url.host.isEmpty
    else { throw ConfigurationError("error parsing endpoint \(text.goQuoted); expected HOST:PORT") }
    return ServiceRecord(host: url.host, port: url.port)
  }
}
