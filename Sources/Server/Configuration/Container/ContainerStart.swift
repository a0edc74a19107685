import ApusBase
import ApusObservability

/// The configuration of a member that the container image's entry point starts.
///
/// etcd ignores some settings with at most a log line, and Bitnami's image takes others from its
/// mounts. In the image, a setting about security or the location of the data is either applied or
/// refused. The root password is handled by `packaging/image/entrypoint`.
public struct ContainerStart {
  private static let defaults = [
    "listen-client-urls": "http://0.0.0.0:2379", "advertise-client-urls": "http://127.0.0.1:2379",
  ]

  private let arguments: [String]
  private let environment: [String: String]
  var volumes = ContainerVolumes(files: SystemContainerFiles())

  /// Nil unless the entry point has set `APUS_CONTAINER`: to `default` if the container has no
  /// command, and to `command` if its command is `etcd` or `apus`.
  public init?(arguments: [String], environment: [String: String]) {
    guard environment["APUS_CONTAINER"] != nil else { return nil }
    self.arguments = arguments
    self.environment = environment
  }

  /// Like ``MemberConfiguration/parse(arguments:environment:readFile:defaultHost:)``.
  public func parse(
    readFile: (String) throws -> String, defaultHost: @autoclosure () -> String? = nil
  ) -> ParseOutcome {
    do throws(ConfigurationError) {
      return try resolve(readFile, defaultHost)
    } catch {
      return .exit(ConfigurationExit(standardError: "apus: \(error)\n", exitCode: 1))
    }
  }

  private func resolve(
    _ readFile: (String) throws -> String, _ defaultHost: () -> String?
  ) throws(ConfigurationError) -> ParseOutcome {
    let given = flagsAndVariables()
    var environment = environment
    let path = try volumes.configurationFile(given: given.text("config-file"))
    if !given.isGiven("config-file") { environment["ETCD_CONFIG_FILE"] = path }
    if environment["APUS_CONTAINER"] == "default", path.isEmpty {
      for (flag, value) in Self.defaults where !given.isGiven(flag) {
        environment[FlagTable.environmentName(of: flag)] = value
      }
    }
    // The file may be a pipe, which can be read only once.
    var text: String?
    let outcome = MemberConfiguration.parse(
      arguments: arguments, environment: environment,
      readFile: { path in
        let contents = try readFile(path)
        text = contents
        return contents
      }, defaultHost: defaultHost())
    guard case .start(var configuration, var records) = outcome else { return outcome }

    let effective = text.flatMap { try? ConfigurationFile.read($0).values } ?? given
    try Self.checkTLSIsUsed(configuration, listensForPeers: effective.isGiven("listen-peer-urls"))
    let parsed = configuration.dataDirectory
    configuration.dataDirectory =
      try effective.text("data-dir").isEmpty
      ? volumes.dataDirectory(standard: parsed) : volumes.dataDirectory(given: parsed)
    if configuration.dataDirectory != parsed {
      records.removeAll { record in record.fields.contains { $0.name == "data-dir" } }
    }
    if let socket = environment["APUS_SETUP_SOCKET"] {
      try Self.isolate(&configuration, to: socket)
    }
    return .start(configuration, records)
  }

  /// The settings outside of a configuration file. Errors in them are reported by the real parse.
  private func flagsAndVariables() -> FlagValues {
    var scanner = CommandLineScanner()
    try? scanner.scan(arguments)
    _ = try? scanner.applyEnvironment(environment)
    return scanner.values
  }

  /// etcd serves an `http` URL without TLS, whatever certificates it was given.
  ///
  /// - Parameter listensForPeers: false if the peer port has its default, which is on localhost.
  private static func checkTLSIsUsed(
    _ configuration: MemberConfiguration, listensForPeers: Bool
  ) throws(ConfigurationError) {
    func check(_ port: String, _ isRequested: Bool, _ urls: [EtcdURL]) throws(ConfigurationError) {
      guard isRequested, !urls.contains(where: \.usesTLS) else { return }
      let flag = "listen-\(port)-urls"
      throw ConfigurationError(
        "TLS is configured for the \(port) port, but --\(flag) "
          + "(\(FlagTable.environmentName(of: flag))) has no https URL; use https, or remove the "
          + "TLS settings")
    }
    let (clients, peers) = (configuration.clientSecurity, configuration.peerSecurity)
    // The client certificate may be meant for the metrics port alone.
    let securesMetrics = configuration.listenMetricsURLs.contains(where: \.usesTLS)
    try check(
      "client",
      (!clients.isEmpty || clients.verifiesClients) && !securesMetrics,
      configuration.listenClientURLs + configuration.listenClientHTTPURLs)
    try check(
      "peer", listensForPeers && (!peers.isEmpty || peers.verifiesClients),
      configuration.listenPeerURLs)
  }

  /// Serves clients on a private socket only, while the entry point enables authentication.
  private static func isolate(
    _ configuration: inout MemberConfiguration, to socket: String
  ) throws(ConfigurationError) {
    do { configuration.listenClientURLs = [try EtcdURL("unix://" + socket)] } catch {
      throw ConfigurationError(error.description)
    }
    configuration.listenClientHTTPURLs = []
    configuration.listenMetricsURLs = []
    // Scripts wait for the log line that reports readiness, and this run is not the real one.
    configuration.logging.level = max(configuration.logging.level, .warn)
  }
}
