/// The flags of v3 discovery: the v3 server at which the founders of a cluster meet.
public struct RegistryConfiguration: Sendable {
  public let token: String
  public let endpoints: [String]
  public let dialTimeout: Duration
  public let requestTimeout: Duration
  /// Nil means no pings.
  public let keepaliveInterval: Duration?
  public let keepaliveTimeout: Duration
  /// Whether endpoints without a scheme use TLS.
  public let usesTLS: Bool
  public let verifiesServer: Bool
  public let certificateFile: String
  public let keyFile: String
  public let trustedCAFile: String
  public let login: (user: String, password: String)?
}

extension RegistryConfiguration {
  /// Nil without `--discovery-endpoints`.
  init?(_ values: FlagValues) {
    endpoints = values.words("discovery-endpoints").map(\.trimmingBlanks)
    guard !endpoints.isEmpty else { return nil }
    token = values.text("discovery-token")
    dialTimeout = values.interval("discovery-dial-timeout").orDefault(.seconds(2))
    requestTimeout = values.interval("discovery-request-timeout").orDefault(.seconds(5))
    keepaliveInterval = values.interval("discovery-keepalive-time").nonZero
    keepaliveTimeout = values.interval("discovery-keepalive-timeout").orDefault(.seconds(6))
    verifiesServer = !values.bool("discovery-insecure-skip-tls-verify")
    certificateFile = values.text("discovery-cert")
    keyFile = values.text("discovery-key")
    trustedCAFile = values.text("discovery-cacert")
    usesTLS =
      !values.bool("discovery-insecure-transport") || !verifiesServer
      || !(certificateFile + keyFile + trustedCAFile).isEmpty
    login = Self.login(values.text("discovery-user"), values.text("discovery-password"))
  }

  /// As in etcd, a user without a password does not log in.
  private static func login(_ user: String, _ password: String) -> (user: String, password: String)?
  {
    let parts =
      password.isEmpty ? user.split(separator: ":", maxSplits: 1) : [user[...], password[...]]
    return parts.count == 2 && !user.isEmpty ? (String(parts[0]), String(parts[1])) : nil
  }
}
