import ApusBase
import ApusHTTP
import ApusHTTP1
import StoreActor

/// What of the configuration concerns plain HTTP.
public struct HTTPSettings: Sendable {
  /// The origins that `--cors` names; empty for `*`, and nil without the flag. See ``OriginPolicy``.
  public var origins: [String]?
  /// The host names under which browsers may reach a plaintext port, in lower case.
  public var ownHosts: Set<String> = []
  /// Names a request without TLS may ask for; empty = all.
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

  func originPolicy(isSecure: Bool) -> OriginPolicy {
    OriginPolicy(origins: origins, ownHosts: ownHosts, isSecure: isSecure)
  }

  /// etcd's words.
  static func unknownHostText(_ host: String) -> String {
    """

    etcd received your request, but the Host header was unrecognized.

    To fix this, choose one of the following options:
    - Enable TLS, then any HTTPS request will be allowed.
    - Add the hostname you want to use to the whitelist in settings.
      - e.g. etcd --host-whitelist \(JSONValue.quoted(host))

    This requirement has been added to help prevent "DNS Rebinding" attacks (CVE-2018-5702).

    """
  }
}
