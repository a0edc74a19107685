import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusObservability
import ApusTLS
import EtcdClient

/// The certificates of the proxy's two sides. Their files are read again when they change.
struct ProxySecurity {
  private typealias Flag = ProxyOptions.Flag

  static let flags: [ProxyOptions.Flag] = [
    Flag("cacert", .string, "", "CA that the members' certificates must have"),
    Flag(
      "cert", .string, "", "certificate to show to members; to relay calls, without a common name"),
    Flag("key", .string, "", "private key of --cert"),
    .toggle("insecure-skip-tls-verify", "do not verify the members' certificates"),
    Flag("cert-file", .string, "", "certificate to show to clients"),
    Flag("key-file", .string, "", "private key of --cert-file"),
    Flag("trusted-ca-file", .string, "", "CA of the certificates that clients must show"),
    Flag("client-crl-file", .string, "", "list of revoked client certificates"),
    Flag("listen-cipher-suites", .list, "", "cipher suites of TLS 1.2 to offer to clients"),
    Flag("tls-min-version", .string, "TLS1.2", "oldest version for clients: TLS1.2 or TLS1.3"),
    Flag("tls-max-version", .string, "", "newest version for clients: TLS1.2 or TLS1.3"),
    .toggle("auto-tls", "show a self-signed certificate to clients"),
    Flag("self-signed-cert-validity", .int64, "1", "years for which that certificate is valid"),
    Flag("data-dir", .string, "default.proxy", "directory in which that certificate is kept"),
  ]

  static let namedAdvice = "to relay calls, give the proxy a --cert without a common name"

  /// Nil for a side without TLS.
  let clients: TLSContextSource?
  let members: TLSContextSource?
  /// Whether `--cert` has a common name, as that of OpenShift's proxy for metrics does. The proxy
  /// then relays nothing, because etcd would take every client for that user.
  let isNamed: Bool

  /// Reads all files, so that a mistake is found at the start.
  init(_ flags: ProxyOptions.Values, host: String, endpoints: [Endpoint], log: EtcdLogger) throws {
    clients = try Self.serving(flags, host: host, log)
    _ = try clients?.current()
    guard var settings = Self.dialing(flags, endpoints, log) else {
      (members, isNamed) = (nil, false)
      return
    }
    let unchecked = TLSContextSource(.client, settings)
    _ = try unchecked.current()
    settings.isAnonymous = true
    let anonymous = TLSContextSource(.client, settings)
    isNamed = !flags.string("metrics-addr").isEmpty && (try? anonymous.current()) == nil
    members = isNamed ? unchecked : anonymous
    _ = try members?.current()
    guard isNamed else { return }
    log.warn("serving only metrics, because --cert has a common name", ("advice", Self.namedAdvice))
  }

  private static func serving(
    _ flags: ProxyOptions.Values, host: String, _ log: EtcdLogger
  ) throws -> TLSContextSource? {
    var settings = try protocolSettings(flags)
    settings.certificateFile = flags.string("cert-file")
    settings.keyFile = flags.string("key-file")
    settings.trustedCAFile = flags.string("trusted-ca-file")
    settings.verifiesPeer = !settings.trustedCAFile.isEmpty
    settings.revocationFile = flags.string("client-crl-file")
    guard settings.verifiesPeer || settings.revocationFile.isEmpty else {
      throw ConfigurationError("--client-crl-file needs --trusted-ca-file to demand certificates")
    }
    if !settings.certificateFile.isEmpty || !settings.keyFile.isEmpty {
      if flags.bool("auto-tls") { ignore(["auto-tls"], flags, "--cert-file is used instead", log) }
      return TLSContextSource(.server, settings)
    }
    guard flags.bool("auto-tls") else {
      guard !settings.verifiesPeer else {
        throw ConfigurationError("--trusted-ca-file needs --cert-file and --key-file")
      }
      ignore(
        ["listen-cipher-suites", "tls-min-version", "tls-max-version"], flags,
        "set --cert-file and --key-file to serve clients with TLS", log)
      return nil
    }
    let years = flags.int64("self-signed-cert-validity")
    guard years > 0 else {
      throw ConfigurationError("--self-signed-cert-validity must be greater than 0")
    }
    let files = SelfSignedFiles(
      directory: flags.string("data-dir") + "/fixtures/proxy", hosts: host.isEmpty ? [] : [host],
      years: Int(min(years, 1000)))
    (settings.certificateFile, settings.keyFile) = (files.certificateFile, files.keyFile)
    return TLSContextSource(.server, settings, selfSigned: files)
  }

  private static func protocolSettings(_ flags: ProxyOptions.Values) throws -> TLSSettings {
    let (least, most) = (flags.string("tls-min-version"), flags.string("tls-max-version"))
    var settings = TLSSettings()
    settings.protocols = ["h2"]
    settings.minVersion = TLSVersion(rawValue: least) ?? .tls12
    settings.maxVersion = TLSVersion(rawValue: most)
    settings.cipherSuites = flags.list("listen-cipher-suites")
    let problem = TLSSettings.problem(
      minVersion: least, maxVersion: most, suites: settings.cipherSuites)
    if let problem { throw ConfigurationError(problem) }
    return settings
  }

  private static func dialing(
    _ flags: ProxyOptions.Values, _ endpoints: [Endpoint], _ log: EtcdLogger
  ) -> TLSSettings? {
    var settings = EtcdClient.TLS.defaults
    settings.trustedCAFile = flags.string("cacert")
    settings.certificateFile = flags.string("cert")
    settings.keyFile = flags.string("key")
    settings.verifiesPeer = !flags.bool("insecure-skip-tls-verify")
    guard settings != EtcdClient.TLS.defaults || endpoints.contains(where: { $0.isSecure == true })
    else { return nil }
    if endpoints.allSatisfy({ $0.isSecure == false }) {
      ignore(["cacert", "cert", "key"], flags, "all endpoints begin with http://", log)
    }
    if !settings.verifiesPeer {
      log.warn("--insecure-skip-tls-verify lets anybody pose as a member; use it only for tests")
    }
    return settings
  }

  private static func ignore(
    _ names: [String], _ flags: ProxyOptions.Values, _ reason: String, _ log: EtcdLogger
  ) {
    for name in names where flags.isSet(name) {
      log.warn("flag has no effect", ("flag", name), ("reason", reason))
    }
  }
}
