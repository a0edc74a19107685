import ApusBase
import Glibc
import Testing

@testable import ApusConfiguration
@testable import ApusObservability

@Suite("Settings as others write them") struct ConfigurationSamplesTests {
  private let arguments = ["--config-file=/etc/apus.yml"]

  private func warnings(_ records: [LogRecord]) -> [String] {
    records.filter { $0.level == .warn }.compactMap { $0.text("key") ?? $0.text("flag") }
  }

  @Test func theSampleOfEtcd() throws {
    let (configuration, records) = try configuration(
      arguments, file: ConfigurationSamples.etcdSample)
    #expect(configuration.name == "default" && configuration.dataDirectory == "default.etcd")
    #expect(configuration.autoCompaction == .periodic(.seconds(3600)))
    #expect(configuration.enableProfiles && !configuration.strictReconfigCheck)
    #expect(configuration.quotaBackendBytes == 2_147_483_648)
    #expect(
      warnings(records) == [
        "discovery-fallback", "proxy", "proxy-failure-wait", "proxy-refresh-interval",
        "proxy-dial-timeout", "proxy-write-timeout", "proxy-read-timeout",
      ])
  }

  @Test func k3s() throws {
    let configuration = try parsed(arguments, file: ConfigurationSamples.k3s)
    #expect(configuration.watchProgressNotifyInterval == .seconds(5))
    #expect(configuration.featureGates.isEnabled(.initialCorruptCheck))
    #expect(configuration.electionTimeout == .seconds(5))
    #expect(configuration.listenClientHTTPURLs.map(\.description) == ["https://127.0.0.1:2382"])
    #expect(
      configuration.clientSecurity.clientCertAuth && configuration.peerSecurity.clientCertAuth)
  }

  @Test func numbersOfHelm() throws {
    let configuration = try parsed(arguments, file: ConfigurationSamples.helm)
    #expect(configuration.quotaBackendBytes == 8_589_934_592)
    #expect(configuration.maxRequestBytes == 10_485_760)
    #expect(configuration.snapshotCount == 10_000)
    #expect(configuration.keepaliveInterval == .seconds(10))
    #expect(configuration.maxConcurrentStreams == .max)
    #expect(
      try refusal(arguments, file: "snapshot-count: 1.5").reason?
        .contains("cannot unmarshal number 1.5 into") == true)
  }

  @Test(arguments: [ConfigurationSamples.kubeadm, ConfigurationSamples.kubeadmOfToday])
  func kubeadm(arguments: [String]) throws {
    let configuration = try parsed(arguments)
    #expect(configuration.watchProgressNotifyInterval == .seconds(5))
    #expect(configuration.featureGates.isEnabled(.initialCorruptCheck))
  }

  @Test func kubespray() throws {
    let configuration = try parsed([], ConfigurationSamples.kubespray)
    #expect(configuration.watchProgressNotifyInterval == .seconds(5))
    #expect(configuration.autoCompaction == .periodic(.seconds(8 * 3600)))
    #expect(configuration.peerSecurity.clientCertAuth)
    #expect(configuration.initialClusterState == .existing)
  }

  @Test func debianWithAClusterThatWasDiscovered() throws {
    let configuration = try parsed([], ConfigurationSamples.debian)
    #expect(configuration.dataDirectory == "/var/lib/etcd/default")
    // That is of account for a member without data alone.
    let error = #expect(throws: ConfigurationError.self) {
      try configuration.bootstrapNewCluster()
    }
    #expect(error?.description.contains("v2 discovery is not supported") == true)
  }

  @Test func bitnami() throws {
    let (configuration, records) = try configuration([], ConfigurationSamples.bitnami)
    #expect(configuration.advertiseClientURLs.count == 2)
    #expect(warnings(records) == ["enable-v2"])
  }

  @Test func quotedNumbersAndNothingAtAll() throws {
    let quoted = try parsed(arguments, file: "snapshot-count: '70'\npre-vote: \"false\"")
    #expect(quoted.snapshotCount == 70 && !quoted.preVote)
    let (_, records) = try configuration(arguments, file: "# nothing\n")
    #expect(records.contains { $0.message.hasPrefix("the configuration file is empty") })
  }

  @Test func thePresentNameWinsInAnyOrder() throws {
    let (old, new) = ("experimental-max-learners: 7\n", "max-learners: 2\n")
    #expect(try parsed(arguments, file: old).maxLearners == 7)
    #expect(try parsed(arguments, file: old + new).maxLearners == 2)
    #expect(try parsed(arguments, file: new + old).maxLearners == 2)
  }

  @Test(arguments: [
    ("quota_backend_bytes: 1", "quota_backend_bytes", "did you mean quota-backend-bytes?"),
    ("dataDir:", "datadir", "did you mean data-dir?"),
    (
      "cert-file:", "cert-file",
      "this key must be nested: client-transport-security.cert-file"
    ),
    (
      "peer-transport-security: {trusted_cafile: ''}", "peer-transport-security.trusted_cafile",
      "did you mean trusted-ca-file?"
    ),
    ("raft-read-timeout: 5s", "raft-read-timeout", "this flag cannot be set in a file"),
    ("something: else", "something", "docs/flags.md lists the keys"),
    (
      "socket-options.reuse-port: true", "socket-options.reuse-port", "docs/flags.md lists the keys"
    ),
  ])
  func unknownKeysAreNamed(text: String, key: String, advice: String) throws {
    let (_, records) = try configuration(arguments, file: "name: a\n" + text)
    let record = records.first { $0.message == "unknown key in the configuration file is ignored" }
    #expect(record?.text("key") == key && record?.text("advice") == advice)
  }

  @Test(arguments: FlagTable.all.map(\.name))
  func everyKeyOfTheTableIsRead(flag: String) throws {
    let spec = try #require(FlagTable.spec(named: flag))
    guard let path = spec.fileKey else { return }
    let keys = path.split(separator: ".").enumerated()
    let lines = keys.map { depth, key in String(repeating: " ", count: depth) + key + ":" }
    let read = try ConfigurationFile.read(
      lines.joined(separator: "\n") + " '\(spec.defaultText)'")
    #expect(read.records.isEmpty)
    // An empty list of URLs is as good as none.
    let isEmptyList = if case .urls = spec.kind { spec.defaultText.isEmpty } else { false }
    #expect(read.values.isGiven(flag) == !isEmptyList)
  }

  @Test func filesAreReadInTheEncodingTheyName() throws {
    let path = "/tmp/apus-encoding-\(getpid())"
    defer { unlink(path) }
    func read(_ bytes: [UInt8]) throws -> String {
      let file = try #require(fopen(path, "w"))
      fwrite(bytes, 1, bytes.count, file)
      fclose(file)
      return try ProcessEnvironment.readFile(path)
    }
    #expect(try read([0xFF, 0xFE, 0x61, 0, 0x3A, 0, 0x20, 0, 0xFC, 0]) == "a: ü")
    let error = #expect(throws: ConfigurationError.self) {
      _ = try read(Array("a: 1\nb: ".utf8) + [0xFC])
    }
    #expect(
      error?.description == "\(path): \(TextFile.wrongEncoding)")
  }
}
