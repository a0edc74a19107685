import ApusBase

/// A version of the protocol, in etcd's spelling.
public enum TLSVersion: String, Sendable, Comparable {
  case tls12 = "TLS1.2"
  case tls13 = "TLS1.3"

  public static func < (left: TLSVersion, right: TLSVersion) -> Bool {
    left.rawValue < right.rawValue
  }
}

/// What one end of a connection shows, and what it demands of the other.
public struct TLSSettings: Sendable, Equatable {
  /// PEM files: the own certificate with those between it and its root, and the key to it. Both
  /// empty: none is shown.
  public var certificateFile = ""
  public var keyFile = ""
  /// PEM file of roots; empty: those of the system.
  public var trustedCAFile = ""
  /// Whether the other end has to show a certificate that the roots vouch for. Always so for
  /// servers that are dialled, unless this is off.
  public var verifiesPeer = true
  /// Whom the certificate of a server has to name; empty: the host that is dialled.
  public var serverName = ""
  /// Revoked certificates, PEM or DER; empty: none are.
  public var revocationFile = ""
  /// The other end's certificate must bear one of these common names, or one of these host names.
  /// Empty: any will do.
  public var allowedCommonNames: [String] = []
  public var allowedHostNames: [String] = []
  /// The own certificate must have no common name, because members would take it for a user's.
  public var isAnonymous = false
  public var minVersion = TLSVersion.tls12
  /// Nil: the newest there is.
  public var maxVersion: TLSVersion?
  /// Go's names; of TLS 1.2 only. Empty: a good choice.
  public var cipherSuites: [String] = []
  /// Server: what is agreed on with clients that offer it. Client: what is offered.
  public var protocols: [String] = []

  public init() {}

  /// Why these values of the flags for versions and cipher suites cannot work, in etcd's words.
  public static func problem(minVersion: String, maxVersion: String, suites: [String]) -> String? {
    let versions = [minVersion, maxVersion]
    if let unknown = versions.first(where: { !$0.isEmpty && TLSVersion(rawValue: $0) == nil }) {
      return "unexpected TLS version \(unknown.goQuoted) (must be one of: TLS1.2, TLS1.3)"
    }
    let least = TLSVersion(rawValue: minVersion) ?? .tls12
    if least > TLSVersion(rawValue: maxVersion) ?? .tls13 {
      return "min version (\(minVersion)) is greater than max version (\(maxVersion))"
    }
    if least == .tls13, !suites.isEmpty {
      return "cipher suites cannot be configured when only TLS1.3 is enabled"
    }
    return suites.first { !CipherSuite.isKnown($0) }
      .map { "unexpected TLS cipher suite \($0.goQuoted)" }
  }
}
