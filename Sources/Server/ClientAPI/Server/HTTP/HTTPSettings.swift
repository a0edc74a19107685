import ApusBase
import ApusHTTP
import StoreActor

/// What of the configuration concerns plain HTTP.
public struct HTTPSettings: Sendable {
  /// The origins that `--cors` names; empty for `*`. See ``OriginPolicy``.
  public var origins: [String] = []
  /// Names a request without TLS may ask for; empty = all.
  public var hosts: [String] = []
  /// Whether the API is served in JSON.
  public var servesGateway = true
  public var servesProfiles = false
  /// Whether the web UI is served.
  public var servesUI = true
  /// Whether `--cors` was set explicitly.
  public var isCORSGiven = false
  /// The program and its arguments.
  public var commandLine: [String] = []

  public init(
    origins: [String] = [], hosts: [String] = [], servesGateway: Bool = true,
    servesProfiles: Bool = false, servesUI: Bool = true, isCORSGiven: Bool = false,
    commandLine: [String] = []
  ) {
    self.origins = origins
    self.hosts = hosts
    self.servesGateway = servesGateway
    self.servesProfiles = servesProfiles
    self.servesUI = servesUI
    self.isCORSGiven = isCORSGiven
    self.commandLine = commandLine
  }

  /// A Host header without its port.
  static func hostName(_ host: String) -> String {
    guard let colon = host.lastIndex(of: ":") else { return host }
    let name = host[..<colon]
    if name.hasPrefix("["), name.hasSuffix("]") { return String(name.dropFirst().dropLast()) }
    // More than one colon without brackets is an address, not a name and a port.
    return name.contains(":") || name.contains("]") ? host : String(name)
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
