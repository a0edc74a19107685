import ApusActors
import ApusConfiguration
import ApusObservability
import ApusPeerTransport
import ApusTLS

/// The certificates of a member's ports, and of its connections to other members.
struct MemberSecurity: Sendable {
  private let configuration: MemberConfiguration
  private let log: EtcdLogger
  /// Nil: no URL of this kind needs one.
  private let clients: TLSContextSource?
  private let peers: TLSContextSource?
  let dialing: PeerDialer
  let monitor: CertificateMonitor

  /// Reads all files that will be needed, and makes the certificates that are to be made: a mistake
  /// is found before the member has told anybody that it is there.
  /// - Throws: `TLSError` in etcd's words.
  init(configuration: MemberConfiguration, log: EtcdLogger, offersHTTP2: Bool = true) throws {
    self.configuration = configuration
    self.log = log
    let clientURLs =
      configuration.listenClientURLs + configuration.listenClientHTTPURLs
      + configuration.listenMetricsURLs
    let clientFiles = Self.selfSigned(
      configuration.clientSecurity, "client", configuration.listenClientURLs, configuration)
    let peerFiles = Self.selfSigned(
      configuration.peerSecurity, "peer", configuration.listenPeerURLs, configuration)
    var clients = Self.serving(configuration.clientSecurity, clientFiles)
    // Whoever is not asked for a protocol speaks HTTP/1.1.
    clients.protocols = offersHTTP2 ? ["h2"] : []
    self.clients =
      clientURLs.contains(where: \.usesTLS)
      ? TLSContextSource(.server, clients, selfSigned: clientFiles) : nil
    self.peers =
      configuration.listenPeerURLs.contains(where: \.usesTLS)
      ? TLSContextSource(
        .server, Self.serving(configuration.peerSecurity, peerFiles), selfSigned: peerFiles)
      : nil
    dialing = PeerDialer(
      certificates: TLSContextSource(
        .client, Self.dialing(configuration.peerSecurity, peerFiles), selfSigned: peerFiles),
      localAddress: Self.localAddress(configuration, log))
    for files in [clientFiles, peerFiles] {
      if let files, try files.renewIfDue() {
        log.info("automatically generate certificates", ("directory", files.directory))
      }
    }
    // Roots of the system are not looked at for nothing.
    let dials = !configuration.peerSecurity.isEmpty || peers != nil
    let dialed = dials ? dialing.certificates : nil
    let servesClients = (configuration.listenClientURLs + configuration.listenClientHTTPURLs)
      .contains(where: \.usesTLS)
    let servesMetrics = configuration.listenMetricsURLs.contains(where: \.usesTLS)
    let uses = [
      ("client", servesClients ? self.clients : nil),
      ("metrics", servesMetrics ? self.clients : nil), ("peer", peers), ("peer", dialed),
    ]
    monitor = CertificateMonitor(
      uses.compactMap { use, source in source.map { (use, $0) } }, log: log)
    for source in [self.clients, peers, dialed].compactMap({ $0 }) {
      guard let weakness = try source.current().certificate?.weakness else { continue }
      log.warn(
        "certificate is weak; replace it", ("path", source.settings.certificateFile),
        ("reason", weakness))
    }
  }

  /// Reads the files that a start would read, but makes no self-signed certificates.
  static func readFiles(of configuration: MemberConfiguration) throws {
    let (clients, peers) = (configuration.clientSecurity, configuration.peerSecurity)
    let clientURLs =
      configuration.listenClientURLs + configuration.listenClientHTTPURLs
      + configuration.listenMetricsURLs
    for (security, urls) in [(clients, clientURLs), (peers, configuration.listenPeerURLs)]
    where !security.isAutomatic && urls.contains(where: \.usesTLS) {
      _ = try TLSContextSource(.server, serving(security, nil)).current()
    }
    if !peers.isEmpty, !peers.isAutomatic {
      _ = try TLSContextSource(.client, dialing(peers, nil)).current()
    }
  }

  /// The source address of peer connections under the feature gate SetMemberLocalAddr.
  private static func localAddress(
    _ configuration: MemberConfiguration, _ log: EtcdLogger
  ) -> String? {
    guard configuration.featureGates.isEnabled(.setMemberLocalAddr) else { return nil }
    guard let url = configuration.advertisePeerURLs.first(where: \.hasExternalAddress) else {
      log.warn(
        "unable to set a member local address due to lack of suitable local addresses",
        ("advertise-peer-urls", configuration.advertisePeerURLs),
        ("advice", "advertise a peer URL with an IP address that is not a loopback address"))
      return nil
    }
    log.info("setting member local address", ("LocalAddr", url.host))
    return url.host
  }

  private static func selfSigned(
    _ security: TransportSecurity, _ name: String, _ urls: [EtcdURL],
    _ configuration: MemberConfiguration
  ) -> SelfSignedFiles? {
    guard security.isAutomatic else { return nil }
    return SelfSignedFiles(
      directory: configuration.dataDirectory + "/fixtures/" + name,
      hosts: urls.map(\.host).filter { !$0.isEmpty }, years: configuration.selfSignedYears)
  }

  private static func serving(
    _ security: TransportSecurity, _ files: SelfSignedFiles?
  ) -> TLSSettings {
    var settings = shared(security, files)
    settings.verifiesPeer = security.verifiesClients
    return settings
  }

  private static func dialing(
    _ security: TransportSecurity, _ files: SelfSignedFiles?
  ) -> TLSSettings {
    var settings = shared(security, files)
    if !security.dialCertificateFile.isEmpty {
      settings.certificateFile = security.dialCertificateFile
      settings.keyFile = security.dialKeyFile
    }
    settings.serverName = security.dialServerName
    // Nobody vouches for certificates that members have made for themselves.
    settings.verifiesPeer = files == nil
    return settings
  }

  private static func shared(
    _ security: TransportSecurity, _ files: SelfSignedFiles?
  ) -> TLSSettings {
    var settings = TLSSettings()
    settings.certificateFile = files?.certificateFile ?? security.certificateFile
    settings.keyFile = files?.keyFile ?? security.keyFile
    settings.trustedCAFile = security.trustedCAFile
    // Unlike in etcd, the list also holds for dialled peers, which get the log and send Raft messages.
    settings.revocationFile = security.revocationFile
    settings.allowedCommonNames = security.allowedCommonNames
    settings.allowedHostNames = security.allowedHostNames
    settings.cipherSuites = security.cipherSuites
    settings.minVersion = security.minVersion
    settings.maxVersion = security.maxVersion
    return settings
  }

  // MARK: Listeners

  /// Addresses to listen on, those that need TLS with what connections go through. Loop thread.
  ///
  /// - Parameter loops: how many share the connections, and the handshakes that may be under way.
  func clientListeners(_ urls: [EtcdURL], loop: EventLoop, among loops: Int) -> [SecuredAddress] {
    secured(urls, clients, "client", checksAddress: false, loop, among: loops)
  }

  /// As ``clientListeners(_:loop:among:)``; certificates have to belong to the address of their owner.
  func metricsListeners(_ urls: [EtcdURL], loop: EventLoop) -> [SecuredAddress] {
    secured(urls, clients, "metrics", checksAddress: true, loop)
  }

  func peerListeners(loop: EventLoop) -> [SecuredAddress] {
    secured(
      configuration.listenPeerURLs, peers, "peer",
      checksAddress: !configuration.peerSecurity.skipsAddressCheck, loop)
  }

  private func secured(
    _ urls: [EtcdURL], _ source: TLSContextSource?, _ name: String, checksAddress: Bool,
    _ loop: EventLoop, among loops: Int = 1
  ) -> [SecuredAddress] {
    let log = HandshakeLog(endpoint: name, log: log, loop: loop)
    let limits = Self.limits(among: loops)
    func acceptor(acceptsPlain: Bool) -> TLSAcceptor? {
      source.map { source in
        TLSAcceptor(
          source: source, loop: loop, limits: limits, checksAddress: checksAddress,
          acceptsPlain: acceptsPlain,
          reports: .init(rejected: { log.note($0) }, weak: { log.note(weak: $1, from: $0) }))
      }
    }
    let strict = acceptor(acceptsPlain: false)
    return urls.listenAddresses.map { address in
      let schemes = Set(urls.filter { $0.listenAddress == address }.map(\.usesTLS))
      switch (schemes.contains(true), schemes.contains(false)) {
      case (false, _): return SecuredAddress(address: address)
      case (true, false): return SecuredAddress(address: address, security: strict)
      case (true, true):
        return SecuredAddress(address: address, security: acceptor(acceptsPlain: true))
      }
    }
  }

  /// Clients that are not served yet may take half of the files that the process can have open.
  private static func limits(among loops: Int) -> TLSAcceptor.Limits {
    var limits = TLSAcceptor.Limits()
    let share = Int(clamping: (DescriptorLimit.current ?? 1024) / 4)
    limits.silentMax = max(1, min(limits.silentMax, share) / loops)
    limits.handshakesMax = max(1, min(limits.handshakesMax, share) / loops)
    return limits
  }
}
