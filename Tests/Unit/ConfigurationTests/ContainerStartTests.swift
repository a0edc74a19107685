import ApusBase
import Testing

@testable import ApusConfiguration

@Suite struct ContainerStartTests {
  /// A file system that has the given paths and their parents.
  private struct Files: ContainerFiles {
    let paths: [String]
    let volumes: [String]

    func exists(_ path: String) -> Bool {
      (paths + volumes).contains { ($0 + "/").hasPrefix(path + "/") }
    }
    func isOnVolume(_ path: String) -> Bool { volumes.contains(path) }
    func names(in directory: String) -> [String] {
      paths.filter { Path.directory(of: $0) == directory }.map(Path.name)
    }
  }

  private static let mounted = "/opt/bitnami/etcd/conf/etcd.yaml"
  private static let bitnami = "/bitnami/etcd/data"
  private static let secureFile = """
    listen-client-urls: https://127.0.0.1:2379
    client-transport-security: {cert-file: c, key-file: k, client-cert-auth: true}
    """

  private func start(
    _ arguments: [String] = [], _ variables: [String: String] = [:], paths: [String] = [],
    volumes: [String] = [], file: String = ""
  ) throws -> MemberConfiguration {
    let environment = ["APUS_CONTAINER": "default"].merging(variables) { $1 }
    var start = try #require(ContainerStart(arguments: arguments, environment: environment))
    start.volumes = ContainerVolumes(files: Files(paths: paths, volumes: volumes))
    switch start.parse(readFile: { _ in file }) {
    case .start(let configuration, _): return configuration
    case .exit(let exit): throw exit
    }
  }

  private func refusal(_ body: () throws -> MemberConfiguration) -> String {
    let exit = #expect(throws: ConfigurationExit.self) { try body() }
    return exit?.reason ?? exit?.standardError ?? ""
  }

  @Test func onlyAContainerWithoutACommandListensOnAllAddresses() throws {
    #expect(try start().listenClientURLs.map(\.host) == ["0.0.0.0"])
    #expect(try start(["-listen-client-urls", "http://[::1]:1"]).listenClientURLs[0].host == "::1")
    #expect(try start([], ["APUS_CONTAINER": "command"]).listenClientURLs[0].host == "localhost")
    #expect(ContainerStart(arguments: [], environment: [:]) == nil)
  }

  @Test func aMountedFileIsReadOrRefused() throws {
    #expect(try start(paths: [Self.mounted], file: Self.secureFile).clientSecurity.clientCertAuth)
    #expect(refusal { try start(["--config-file=/a"], paths: [Self.mounted]) }.contains("only one"))
    let misnamed = "/opt/bitnami/etcd/conf/etcd.conf.yml"
    #expect(refusal { try start(paths: [misnamed]) }.contains(misnamed))
    #expect(try start(["--config-file", misnamed], paths: [misnamed], file: "name: a").name == "a")
  }

  @Test func aMountedFileDoesNotSilentlyOverride() {
    let variables = ["ETCD_DATA_DIR": "/var/lib/etcd"]
    let text = refusal { try start([], variables, paths: [Self.mounted], file: "data-dir: /d") }
    #expect(text.contains("ETCD_DATA_DIR"))
  }

  @Test func variablesMayRepeatTheFile() throws {
    let variables = ["ETCD_CERT_FILE": "c", "ETCD_AUTO_TLS": "false", "ETCD_LOG_LEVEL": "debug"]
    _ = try start([], variables, paths: [Self.mounted], file: Self.secureFile)
  }

  @Test(arguments: [
    ["--auto-tls"], ["--client-cert-auth"], ["--trusted-ca-file=ca"],
    ["--cert-file=c", "--key-file=k"], ["--peer-auto-tls", "--listen-peer-urls=http://0.0.0.0:1"],
  ])
  func certificatesNeedASecureURL(arguments: [String]) {
    #expect(refusal { try start(arguments) }.contains("no https URL"))
  }

  @Test func dataGoesToAVolume() throws {
    for volume in ["/bitnami", "/bitnami/etcd", Self.bitnami] {
      #expect(try start(volumes: [volume]).dataDirectory == Self.bitnami)
      #expect(
        try start(paths: [Self.mounted], volumes: [volume], file: "name: a").dataDirectory
          == Self.bitnami)
    }
    #expect(try start(volumes: ["/var/lib/apus"]).dataDirectory == "/var/lib/apus")
    #expect(
      try start(volumes: ["/bitnami/certs", "/var/lib/etcd"]).dataDirectory == "default.etcd")
    #expect(try start(["--data-dir=/d"], volumes: ["/bitnami"]).dataDirectory == "/d")
    let relative = "/opt/bitnami/etcd/d"
    #expect(try start(["--data-dir=d"], volumes: [relative]).dataDirectory == relative)
  }

  @Test func existingDataIsNeverPassedOver() throws {
    let named = ["ETCD_NAME": "n"]
    #expect(
      try start([], named, paths: ["n.etcd/member"], volumes: ["/bitnami"]).dataDirectory
        == "n.etcd"
    )
    let earlier = ["default.etcd/member", "default.etcd/root-password-is-set"]
    #expect(try start([], named, paths: earlier).dataDirectory == "default.etcd")
    #expect(
      refusal { try start([], named, paths: earlier + ["n.etcd/member"]) }.contains("several"))
    let text = refusal { try start(["--data-dir=/d"], paths: [Self.bitnami + "/member"]) }
    #expect(text.contains(Self.bitnami))
  }

  @Test func theSetupRunServesOnlyItsSocket() throws {
    let flags = [
      "--listen-client-http-urls=http://0.0.0.0:1", "--listen-metrics-urls=http://0.0.0.0:2",
    ]
    let setup = try start(flags, ["APUS_SETUP_SOCKET": "/tmp/s"])
    let urls = setup.listenClientURLs + setup.listenClientHTTPURLs + setup.listenMetricsURLs
    #expect(urls.map(\.description) == ["unix:///tmp/s"])
  }
}
