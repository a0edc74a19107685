import ApusBase
import ApusConfiguration
import ApusObservability
import ApusPeerTransport
import ApusTLS
import EtcdClient

/// v3 discovery: registers this member, and waits until the registry has all founders.
///
/// It polls instead of watching, so that a restart or a compaction of the registry is no special case.
struct RegistryDiscovery {
  private static let pollInterval: Duration = .seconds(1)
  private static let logInterval: Duration = .seconds(30)

  private let client: EtcdClient
  private let keys: RegistryKeys
  private let own: (key: String, value: String)
  private let runtime: any ProtocolRuntime
  private var hasRegistered = false
  private var lastLogged: (state: String, at: Instant)?

  init(
    _ registry: RegistryConfiguration, for member: MemberConfiguration,
    runtime: any ProtocolRuntime
  ) throws(ConfigurationError) {
    do {
      client = try EtcdClient(endpoints: registry.endpoints, configuration: .init(registry))
    } catch {
      throw ConfigurationError("discovery: \(error.message); correct the --discovery-* flags")
    }
    let urls = member.advertisePeerURLs.sorted().map(\.description)
    keys = RegistryKeys(token: registry.token)
    own = (
      keys.member(Identity.memberID(peerURLs: urls, token: registry.token)),
      urls.map { "\(member.name)=\($0)" }.joined(separator: ",")
    )
    self.runtime = runtime
  }

  /// Like etcd, it waits without a limit for the registry and for the other founders.
  mutating func find() async throws -> [MemberConfiguration.InitialMember] {
    defer { client.close() }
    while true {
      do {
        let found = try await register()
        if found.isComplete { return try found.members() }
        if isNews("\(found.founders.count) of \(found.size)") {
          runtime.log.info(
            "waiting for peers from discovery service", ("cluster-size", found.size),
            ("found-peers", found.founders.map(\.value)))
        }
      } catch let error as EtcdClientError {
        guard error.reason != .loginFailed else {
          throw ConfigurationError(
            "discovery: \(error.message); correct --discovery-user and --discovery-password")
        }
        let reason = error.connectionError ?? error.message
        if isNews(reason) {
          runtime.log.warn(
            "cannot use the discovery service, and will retry; check it and the --discovery-* flags",
            ("error", reason))
        }
      }
      try await runtime.sleep(for: Self.pollInterval)
    }
  }

  /// The members that have registered. It writes nothing, and needs no size key.
  func registered() async throws -> [MemberConfiguration.InitialMember] {
    defer { client.close() }
    return try await client.get(.prefix(keys.members)).flatMap {
      (try? MemberConfiguration.InitialMember.parseList($0.value.string)) ?? []
    }
  }

  /// An earlier process may have left the key with another name, so each one writes it once.
  private mutating func register() async throws -> Registrations {
    let found = try await read()
    if hasRegistered, found.hasFounder(at: own.key) { return found }
    try await client.put(own.key, own.value)
    hasRegistered = true
    runtime.log.info(
      "registered with the discovery service", ("key", own.key), ("value", own.value))
    return try await read()
  }

  /// - Throws: ``ConfigurationError`` if there is no place for this member.
  private func read() async throws -> Registrations {
    let size = try await client.get(keys.size)?.value.string
    let entries = try await client.get(.prefix(keys.members)).map {
      Registrations.Entry(
        key: $0.key.string, value: $0.value.string, createRevision: $0.createRevision)
    }
    let found = try Registrations(keys, size: size, entries: entries)
    guard !found.isComplete || found.hasFounder(at: own.key) else {
      throw ConfigurationError(
        "discovery: cluster is full; to join it, run member add and use --initial-cluster, and to "
          + "found another, use a new --discovery-token")
    }
    return found
  }

  private mutating func isNews(_ state: String) -> Bool {
    if let lastLogged, lastLogged.state == state, runtime.now - lastLogged.at < Self.logInterval {
      return false
    }
    lastLogged = (state, runtime.now)
    return true
  }
}

extension EtcdClient.Configuration {
  fileprivate init(_ registry: RegistryConfiguration) {
    self.init()
    (connectTimeout, requestTimeout) = (registry.dialTimeout, registry.requestTimeout)
    (keepaliveInterval, keepaliveTimeout) = (registry.keepaliveInterval, registry.keepaliveTimeout)
    credentials = registry.login.map { .password(user: $0.user, password: $0.password) }
    guard registry.usesTLS else { return }
    var settings = EtcdClient.TLS.defaults
    (settings.certificateFile, settings.keyFile) = (registry.certificateFile, registry.keyFile)
    settings.trustedCAFile = registry.trustedCAFile
    settings.verifiesPeer = registry.verifiesServer
    tls = EtcdClient.TLS(TLSContextSource(.client, settings))
  }
}
