import Testing

@testable import ApusConfiguration
@testable import ApusObservability

@Suite("Settings that would be ignored") struct IgnoredSettingTests {
  private let named = ["--config-file=/etc/apus.yml"]
  private let peers = """
    listen-peer-urls: https://10.0.0.1:2380
    peer-transport-security:
      cert-file: c
      key-file: k

    """

  @Test(arguments: [
    ("ETCD_AUTH_FILE", "a"), ("ETCD_CLIENT_CERT_AUTH", "true"), ("ETCD_CLIENT_CERT_AUTH", "yes"),
    ("ETCD_PEER_TRUSTED_CA_FILE", "ca"), ("ETCD_DATA_DIR", "/e"), ("ETCD_WAL_DIR", "/w"),
    ("ETCD_CORS", "http://a:1"), ("ETCD_LISTEN_CLIENT_URLS", "https://0.0.0.0:1"),
    ("ETCD_INITIAL_CLUSTER", "a=http://a:1"), ("ETCD_BACKUP_KEY_FILE", "k"),
  ])
  func besideAFile(variable: String, value: String) throws {
    let reason = try refusal(named, [variable: value], file: "data-dir: /d").reason
    #expect(reason?.hasPrefix("\(variable) would be ignored") == true)
  }

  @Test func aFlagBesideAFile() throws {
    let reason = try refusal(named + ["--auth-file=a"], file: "name: a").reason
    #expect(reason?.hasPrefix("--auth-file would be ignored") == true)
    #expect(try refusal(["--config=/etc/apus.yml"]).reason?.contains("--config-file") == true)
  }

  @Test func aUnitsDefaultsGiveWayToTheFile() throws {
    let unit = ["ETCD_NAME": "host", "ETCD_DATA_DIR": "/var/lib/apus/default"]
    let (started, records) = try configuration(named, unit, file: "data-dir: /d")
    #expect(started.dataDirectory == "/d")
    #expect(records.contains { $0.message.hasPrefix("flags and variables beside") })
    #expect(try refusal(named, unit, file: "name: a").reason?.contains("ETCD_DATA_DIR") == true)
  }

  @Test(arguments: [
    ("dataDir: /x", "write data-dir at the top level"), ("data_dri: /x", "data-dir"),
    ("data-directory: /x", "data-dir"), ("auth-fiel: a", "auth-file"),
    ("client-cert-auth: true", "write client-cert-auth under client-transport-security"),
    ("client-transport-security.trusted-ca-file: ca", "trusted-ca-file under client"),
    ("client-transport-securty: {trusted-ca-file: ca}", "trusted-ca-file under client"),
    ("client-transport-securty: {cert-file: c}", "write cert-file under client"),
    ("peer_transport_security: {trusted-ca-file: ca}", "trusted-ca-file under peer"),
    ("peer-transport-security: {trusted_cafile: ca}", "trusted-ca-file under peer"),
    ("peer-transport-security: {allowed-cns: [a]}", "allowed-cn under peer"),
    ("client-transport-security: {allowed_cn: [a]}", "allowed-cn under client"),
    ("peer-transport-security: {crl-file: l}", "peer-crl-file at the top level"),
    ("peer-transport-security: {peer-client-cert-auth: true}", "client-cert-auth under peer"),
    ("peer-transport-security: {data-dir: /x}", "data-dir at the top level"),
    ("client-transport-security: {<<: {client-cert-auth: true}}", "client-cert-auth under client"),
    ("client-transport-security: {ca-file: ca}", "trusted-ca-file"),
    ("etcd: {data-dir: /x}", "data-dir at the top level"),
  ])
  func misspeltKeys(text: String, advice: String) throws {
    let reason = try #require(try refusal(named, file: "name: a\n" + text).reason)
    #expect(reason.hasPrefix("line 2 ") && reason.contains(advice))
  }

  /// Guides for Kubernetes and Patroni have the first two.
  @Test(arguments: [
    "  peer-client-cert-auth: true", "  ca-file: ca", "peer-cert-file: c",
    "client-cert-auth: false", "cert-file:", "log-dir: /l", "backup-dir: /b",
    "initial-cluster-name: n",
  ])
  func harmlessKeys(text: String) throws {
    let started = try parsed(named, file: peers + "  trusted-ca-file: ca\n" + text)
    #expect(started.peerSecurity.verifiesClients)
  }

  @Test func aVariableAsAKey() throws {
    let reason = try refusal(named, file: "ETCD_AUTH_FILE: /x").reason
    #expect(reason?.contains("write auth-file") == true)
  }

  @Test func anotherSpellingOfTheSameDirectory() throws {
    #expect(try parsed(named, ["ETCD_DATA_DIR": "/d/"], file: "data-dir: /d").dataDirectory == "/d")
  }

  @Test func misspeltVariables() throws {
    for name in ["ETCD_DATADIR", "ETCD_AUTHFILE", "ETCD_TRUSTED_CA_FILES", "ETCD_CONFIGFILE"] {
      #expect(try refusal([], [name: "/x"]).reason?.contains("\(name) is unknown") == true)
    }
    let others = [
      "DATADIR", "CERTFILE", "CERT_DIR", "CA_FILE", "CONF_FILE", "LOG_DIR", "PORT",
      "CLIENT_CA_FILE", "CLIENT_CERT_PATH",
    ]
    let variables = Dictionary(uniqueKeysWithValues: others.map { ("ETCD_" + $0, "/x") })
    #expect(try parsed(["--data-dir=/x/a"], variables).dataDirectory == "/x/a")
  }

  @Test(arguments: [
    (["--client-cert-auth"], "no https URL"), (["--client-crl-file=l"], "no https URL"),
    (["--peer-client-cert-auth", "--listen-peer-urls=http://0.0.0.0:1"], "no https URL"),
    (
      ["--peer-auto-tls", "--peer-cert-allowed-cn=a", "--listen-peer-urls=https://0.0.0.0:1"],
      "demands no certificates"
    ),
  ])
  func restrictionsNeedCertificates(arguments: [String], cause: String) throws {
    #expect(try refusal(arguments).reason?.contains(cause) == true)
  }

  @Test func unusedCertificatesAreAccepted() throws {
    // Karmada names certificates for a peer port without TLS.
    let file = peers.replacing("https", with: "http") + "  trusted-ca-file: ca"
    #expect(try parsed(named, file: file).peerSecurity.trustedCAFile == "ca")
    #expect(try parsed(["--peer-client-cert-auth"]).peerSecurity.clientCertAuth)
  }

  @Test func aFileCanNameARevocationList() throws {
    let file = peers + "  trusted-ca-file: ca\npeer-crl-file: l"
    #expect(try parsed(named, file: file).peerSecurity.revocationFile == "l")
  }
}
