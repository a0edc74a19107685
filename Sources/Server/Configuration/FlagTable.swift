/// Every flag of etcd 3.7.5, the retired spellings, and the leftovers that are silently ignored.
public enum FlagTable {
  /// The flags as `--help` and docs/flags.md group them.
  static let sections: [(title: String, flags: [FlagSpec])] = [
    ("Member", member), ("Clustering", clustering), ("Security", security), ("Auth", auth),
    ("Automatic membership and leadership", autopilot), ("Continuous backup", backup),
    ("Self-repair", repair), ("The way back to etcd", WayBackConfiguration.flags),
    ("Profiling and Monitoring", monitoring), ("Logging", logging),
    ("Audit log", AuditConfiguration.flags),
    ("Distributed tracing", TracingConfiguration.flags), ("Features", features),
    ("Unsafe feature", unsafe),
  ]

  public static let all: [FlagSpec] = sections.flatMap(\.flags)

  private static let indexByName: [String: Int] = Dictionary(
    uniqueKeysWithValues: all.enumerated().map { ($1.name, $0) })

  public static func spec(named name: String) -> FlagSpec? {
    indexByName[name].map { all[$0] }
  }

  /// What a flag takes, also one under a name of earlier releases; nil if there is none.
  public static func kind(named name: String) -> FlagSpec.Kind? {
    spec(named: name)?.kind ?? retired(named: name)?.kind
  }

  /// Words that etcd has swallowed without an error since its first releases.
  static let leftovers: Set<String> = [
    "cluster-active-size", "cluster-remove-delay", "cluster-sync-interval", "config", "force",
    "max-result-buffer", "max-retry-attempts", "peer-heartbeat-interval", "peer-election-timeout",
    "retry-interval", "snapshot", "v", "vv", "test.coverprofile", "test.outputdir",
  ]

  /// The flags that the environment may set, with the names of their variables. Retired names come
  /// first, so that the present name wins if both are set.
  static let environmentNames: [(flag: String, variable: String)] =
    (retired.map(\.name).sorted() + all.map(\.name).sorted()).filter { $0 != "version" }.map {
      ($0, environmentName(of: $0))
    }

  public static func environmentName(of flag: String) -> String {
    "ETCD_"
      + flag.uppercased().split(separator: "-", omittingEmptySubsequences: false)
      .joined(separator: "_")
  }
}
