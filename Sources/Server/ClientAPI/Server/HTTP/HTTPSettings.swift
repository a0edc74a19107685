package import ApusHTTP1

/// The settings for requests that are not gRPC.
public struct HTTPSettings: Sendable {
  /// The origins that `--cors` names; empty for `*`, and nil without the flag. See ``OriginPolicy``.
  public var origins: [String]?
  /// The host names under which browsers may reach a plaintext port, in lower case.
  public var ownHosts: Set<String> = []
  /// The host names that a request without TLS may use. Empty allows all.
  public var hosts: [String] = []
  /// Whether the API is served in JSON.
  public var servesGateway = true
  public var servesProfiles = false
  /// Whether the web UI is served.
  public var servesUI = true
  /// The program and its arguments.
  public var commandLine: [String] = []

  public init(
    origins: [String]? = nil, ownHosts: Set<String> = [], hosts: [String] = [],
    servesGateway: Bool = true, servesProfiles: Bool = false, servesUI: Bool = true,
    commandLine: [String] = []
  ) {
    self.origins = origins
    self.ownHosts = ownHosts
    self.hosts = hosts
    self.servesGateway = servesGateway
    self.servesProfiles = servesProfiles
    self.servesUI = servesUI
    self.commandLine = commandLine
  }

  package func originPolicy(isSecure: Bool) -> OriginPolicy {
    OriginPolicy(origins: origins, ownHosts: ownHosts, isSecure: isSecure)
  }
}
