import ApusActors
import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusHTTP
import ApusHTTP1
import ApusObservability
import ApusScheduling
import ApusTCPGateway
import EtcdClient

/// The flags of `grpc-proxy start`, checked, and with the names resolved.
struct ProxyOptions {
  typealias Flag = ApusCommandKit.FlagSpec
  typealias Values = ApusCommandKit.FlagValues

  static let flags: [Flag] =
    ProxyAddresses.flags + ownFlags + ProxySecurity.flags
    + ignored.map { Flag($0.name, $0.kind, $0.kind == .bool ? "false" : "", "ignored: \($0.why)") }

  private static let ownFlags: [Flag] = [
    Flag(
      "advertise-client-url", .string, "127.0.0.1:23790",
      "address that the member list shows; if empty, the members' own list is passed on"),
    Flag("metrics-addr", .string, "", "URL of a further listener, only for metrics and health"),
    Flag("endpoints-auto-sync-interval", .duration, "0s", "how often to read the members' URLs"),
    Flag("namespace", .string, "", "prefix to add to the keys of all requests"),
    Flag("resolver-prefix", .string, "", "key prefix under which proxies list each other"),
    Flag("resolver-ttl", .int64, "0", "seconds for which a proxy stays listed after a crash"),
    Flag("max-send-bytes", .size, "1572864", "largest request to relay"),
    Flag("max-recv-bytes", .size, "2147483647", "largest response to relay"),
    Flag("memory-budget", .size, "536870912", "memory for the requests and responses of clients"),
    Flag("cors", .list, "", "origins whose web pages may use the JSON API, or * for all"),
    Flag("max-concurrent-streams", .int64, "4294967295", "open calls of one client connection"),
    Flag("grpc-keepalive-min-time", .duration, "5s", "shortest time between a client's pings"),
    Flag("grpc-keepalive-interval", .duration, "2h0m0s", "silence after which a client is pinged"),
    Flag("grpc-keepalive-timeout", .duration, "20s", "time for a client to answer a ping"),
    Flag("dial-keepalive-time", .duration, "0s", "silence after which a member is pinged"),
    Flag("dial-keepalive-timeout", .duration, "20s", "time for a member to answer a ping"),
    .toggle("debug", "log at level debug"),
  ]

  private static let ignored: [(name: String, kind: Flag.Kind, why: String)] = [
    ("enable-pprof", .bool, "the proxy serves no profiles"),
    ("permit-without-stream", .bool, "members disconnect clients that ping without a call"),
    ("experimental-enable-grpc-logging", .bool, "use the members' audit log"),
    (
      "experimental-serializable-ordering", .bool,
      "a serializable read may be older than an earlier one, once its member has changed"
    ),
    (
      "experimental-leasing-prefix", .string,
      "the proxy has no cache, and its writes do not invalidate the caches of etcd's proxies"
    ),
  ]

  let listenAddress: ListenAddress
  let metricsAddress: (address: ListenAddress, usesTLS: Bool)?
  let endpoints: [Endpoint]
  let security: ProxySecurity
  let origins: OriginPolicy
  let memory: ProxyMemory
  let namespace: String
  let advertisedAddress: String
  let registration: (prefix: String, ttl: Duration)?
  /// For the connections of clients, and for those to members.
  let sessions: GRPCServerConfiguration
  let members: EtcdClient.Configuration

  /// Blocks while the resolver works, but waits for no member.
  init(_ flags: Values, log: EtcdLogger) throws {
    for flag in Self.ignored
    where flag.kind == .bool ? flags.bool(flag.name) : !flags.string(flag.name).isEmpty {
      log.warn("flag has no effect", ("flag", flag.name), ("reason", flag.why))
    }
    let given =
      flags.list("endpoints") + ["metrics-addr", "advertise-client-url"].map(flags.string)
    guard !given.contains(where: Secrets.hasLogin) else {
      throw ConfigurationError(Secrets.loginProblem)
    }
    let addresses = try ProxyAddresses(flags, log: log)
    listenAddress = addresses.listenAddress
    endpoints = try Self.endpoints(flags, addresses)
    security = try ProxySecurity(flags, host: addresses.hostName, endpoints: endpoints, log: log)
    metricsAddress = try Self.metricsAddress(flags)
    guard metricsAddress?.usesTLS != true || security.clients != nil else {
      throw ConfigurationError("--metrics-addr with TLS needs --cert-file and --key-file")
    }
    namespace = flags.string("namespace")
    advertisedAddress = flags.string("advertise-client-url")
    registration = try Self.registration(flags)
    origins = try Self.origins(flags, isSecure: security.clients != nil)
    guard flags.size("memory-budget") >= 1 << 20 else {
      throw ConfigurationError("--memory-budget must be at least 1MiB")
    }
    var sessions = Self.sessions(flags)
    memory = ProxyMemory(
      bytes: Int(flags.size("memory-budget")), requestBytesMax: sessions.receiveMessageBytesMax)
    sessions.receiveBudget = memory.requests
    self.sessions = sessions
    members = Self.members(flags, security, log)
  }

  private static func endpoints(_ flags: Values, _ addresses: ProxyAddresses) throws -> [Endpoint] {
    let discovered =
      addresses.discovered.secure.map { "https://\($0.address)" }
      + addresses.discovered.plain.map { "http://\($0.address)" }
    let texts = discovered.isEmpty ? flags.list("endpoints") : discovered
    guard !texts.isEmpty else { throw ConfigurationError("no endpoints found; set --endpoints") }
    return try texts.map { text in
      guard let endpoint = try? Endpoint(text.filter { !$0.isWhitespace }) else {
        throw ConfigurationError("error parsing endpoint \(text.goQuoted); expected HOST:PORT")
      }
      // A name that does not resolve yet may do so later.
      if case .tcp(let host, let port) = endpoint.address,
        let address = try? BlockingResolver.address(of: host),
        addresses.leadsHere(address, port: port)
      {
        throw ConfigurationError("endpoint \(endpoint) is the proxy itself; name the members")
      }
      return endpoint
    }
  }

  private static func origins(_ flags: Values, isSecure: Bool) throws -> OriginPolicy {
    let given = flags.list("cors")
    let origins = given == ["*"] ? [] : given
    if let wrong = origins.first(where: { (try? EtcdURL($0)) == nil }) {
      throw ConfigurationError(
        "cannot parse --cors \(wrong.goQuoted); expected * or URLs such as https://HOST:PORT")
    }
    return OriginPolicy(origins: given.isEmpty ? nil : origins, isSecure: isSecure)
  }

  private static func metricsAddress(_ flags: Values) throws -> (ListenAddress, Bool)? {
    let text = flags.string("metrics-addr")
    guard !text.isEmpty else { return nil }
    guard let url = try? EtcdURL(text) else {
      throw ConfigurationError(
        "cannot parse --metrics-addr \(text.goQuoted); expected a URL such as http://HOST:PORT")
    }
    guard !url.isUnix, !url.host.isEmpty else { return (url.listenAddress, url.usesTLS) }
    return (.tcp(host: try BlockingResolver.address(of: url.host), port: url.port), url.usesTLS)
  }

  private static func registration(_ flags: Values) throws -> (String, Duration)? {
    let (prefix, seconds) = (flags.string("resolver-prefix"), flags.int64("resolver-ttl"))
    guard !prefix.isEmpty || seconds > 0 else { return nil }
    guard !prefix.isEmpty, seconds > 0, !flags.string("advertise-client-url").isEmpty else {
      throw ConfigurationError(
        "to register the proxy, set all of --resolver-prefix, --resolver-ttl and "
          + "--advertise-client-url")
    }
    return (prefix, .seconds(min(seconds, Int64(Int32.max))))
  }

  private static func sessions(_ flags: Values) -> GRPCServerConfiguration {
    var sessions = GRPCServerConfiguration()
    // As in etcd, a limit that is not positive stands for that of its client library.
    if flags.size("max-send-bytes") > 0 {
      sessions.receiveMessageBytesMax = Int(min(flags.size("max-send-bytes"), 1 << 30))
    }
    let streams = flags.int64("max-concurrent-streams")
    if (1..<Int64(Int32.max)).contains(streams) { sessions.concurrentStreamsMax = Int(streams) }
    sessions.pingIntervalMin = flags.duration("grpc-keepalive-min-time")
    sessions.enforcesPingPolicy = sessions.pingIntervalMin > .zero
    sessions.setKeepalive(
      interval: flags.duration("grpc-keepalive-interval"),
      timeout: flags.duration("grpc-keepalive-timeout"))
    sessions.drainNoticeTime = ProxyLimits.drainTime / 2
    sessions.streamWindowBytes = ProxyLimits.firstWindowBytes
    sessions.wideWindowBytes = 2 << 20
    sessions.writableLowBytes = ProxyLimits.streamUnreadBytes
    sessions.acceptsHTTP = true
    sessions.routes = EtcdMethod.allCases.map { "\($0.path)" }
    return sessions
  }

  private static func members(
    _ flags: Values, _ security: ProxySecurity, _ log: EtcdLogger
  ) -> EtcdClient.Configuration {
    func positive(_ name: String) -> Duration? {
      flags.duration(name) > .zero ? flags.duration(name) : nil
    }
    var members = EtcdClient.Configuration()
    members.tls = security.members.map { EtcdClient.TLS($0) }
    members.keepaliveInterval = positive("dial-keepalive-time")
    members.keepaliveTimeout = positive("dial-keepalive-timeout") ?? .seconds(20)
    members.endpointRefreshInterval = positive("endpoints-auto-sync-interval")
    if flags.size("max-recv-bytes") > 0 {
      members.receiveMessageBytesMax = Int(flags.size("max-recv-bytes"))
    }
    members.windowBytes = ProxyLimits.memberWindowBytes
    members.userAgent = "apus-grpc-proxy"
    members.logger = ClientLog.logger(writingTo: log.named("client"))
    return members
  }
}
