/// A spelling of an earlier etcd release that is still understood, with one warning.
struct RetiredFlag: Sendable {
  enum Meaning: Sendable {
    /// The same flag under its present name.
    case renamed(String)
    /// A bool flag that is a feature gate today.
    case gate(String)
    /// Ignored whatever its value.
    case ignored(FlagSpec.Kind, reason: String = RetiredFlag.noEffect)
    /// Ignored with one of these values; any other asks for something that no longer exists. It does no harm
    /// to a member with data if it only says how that comes to be.
    case refusedUnless([String], kind: FlagSpec.Kind, reason: String, onlyWithoutData: Bool = false)
    /// `--debug`: log level debug when true.
    case debugLevel
  }
  static let noEffect = "it no longer has any effect"

  let name: String
  let meaning: Meaning

  var kind: FlagSpec.Kind {
    switch meaning {
    case .renamed(let target): FlagTable.spec(named: target)?.kind ?? .text
    case .gate, .debugLevel: .bool
    case .ignored(let kind, _), .refusedUnless(_, let kind, _, _): kind
    }
  }
}

extension FlagTable {
  static let retired: [RetiredFlag] = retiredGates + retiredRenames + retiredOthers

  private static let retiredByName: [String: Int] = Dictionary(
    uniqueKeysWithValues: retired.enumerated().map { ($1.name, $0) })

  static func retired(named name: String) -> RetiredFlag? {
    retiredByName[name].map { retired[$0] }
  }

  private static let retiredGates: [RetiredFlag] = [
    ("initial-corrupt-check", "InitialCorruptCheck"),
    ("compact-hash-check-enabled", "CompactHashCheck"),
    ("enable-lease-checkpoint", "LeaseCheckpoint"),
    ("enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
    ("stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
  ].map { RetiredFlag(name: "experimental-" + $0.0, meaning: .gate($0.1)) }

  private static let retiredRenames: [RetiredFlag] =
    [
      "corrupt-check-time", "compact-hash-check-time", "compaction-batch-limit",
      "compaction-sleep-interval", "watch-progress-notify-interval", "warning-apply-duration",
      "warning-unary-request-duration", "bootstrap-defrag-threshold-megabytes", "memory-mlock",
      "snapshot-catchup-entries", "downgrade-check-time", "peer-skip-client-san-verification",
      "enable-distributed-tracing", "distributed-tracing-address",
      "distributed-tracing-service-name", "distributed-tracing-instance-id",
      "distributed-tracing-sampling-rate", "backend-bbolt-freelist-type",
      "max-learners",
    ].map { RetiredFlag(name: "experimental-" + $0, meaning: .renamed($0)) }

  private static let noOldAPI = "the v2 API is not supported; clients must use v3"

  private static let retiredOthers: [RetiredFlag] = [
    // Left over in many environments, whose clients have long moved on.
    RetiredFlag(name: "enable-v2", meaning: .ignored(.bool, reason: noOldAPI)),
    RetiredFlag(name: "experimental-enable-v2v3", meaning: .ignored(.text, reason: noOldAPI)),
    RetiredFlag(
      name: "proxy",
      meaning: .refusedUnless(["off"], kind: .text, reason: "the v2 proxy is not supported")),
    RetiredFlag(name: "proxy-failure-wait", meaning: .ignored(.unsigned)),
    RetiredFlag(name: "proxy-refresh-interval", meaning: .ignored(.unsigned)),
    RetiredFlag(name: "proxy-dial-timeout", meaning: .ignored(.unsigned)),
    RetiredFlag(name: "proxy-write-timeout", meaning: .ignored(.unsigned)),
    RetiredFlag(name: "proxy-read-timeout", meaning: .ignored(.unsigned)),
    RetiredFlag(
      name: "discovery",
      meaning: .refusedUnless(
        [""], kind: .text, reason: "v2 discovery is not supported", onlyWithoutData: true)),
    RetiredFlag(
      name: "discovery-proxy",
      meaning: .refusedUnless(
        [""], kind: .text, reason: "v2 discovery is not supported", onlyWithoutData: true)),
    RetiredFlag(name: "next-cluster-version-compatible", meaning: .ignored(.bool)),
    RetiredFlag(name: "debug", meaning: .debugLevel),
    RetiredFlag(name: "log-output", meaning: .renamed("log-outputs")),
    RetiredFlag(name: "log-package-levels", meaning: .ignored(.text)),
  ]
}
