/// The flags that keep a data directory usable by etcd.
public struct WayBackConfiguration: Sendable, Equatable {
  public enum Target: String, Sendable, CaseIterable {
    case off, auto
    case etcd35 = "3.5"
    case etcd36 = "3.6"
    case etcd37 = "3.7"
  }

  /// Lets a download change the default, also for members with a `--config-file`.
  static let defaultVariable = "APUS_COMPATIBLE_WITH_DEFAULT"

  static let flags: [FlagSpec] = [
    FlagSpec(
      "compatible-with", .choice(Target.allCases.map(\.rawValue)), default: "off",
      "Release of etcd that can start on the data directory at any time: 3.5, 3.6, 3.7, off, or "
        + "auto for the cluster's version. The cluster version does not rise above it."),
    FlagSpec(
      "etcd-db-max-age", .duration, default: "30s",
      "With --compatible-with, how long member/snap/db may lack a change before it is updated.",
      unitlessMinimum: .seconds(1)),
  ]

  public var target: Target
  public let databaseAgeMax: Duration
  /// Why a member cannot start with these values.
  private(set) var problem: String?

  init(_ values: FlagValues) {
    let named = Target(rawValue: values.text("compatible-with").lowercased())
    target = named ?? .off
    databaseAgeMax = values.duration("etcd-db-max-age")
    if named == nil { problem = "--compatible-with must be 3.5, 3.6, 3.7, auto or off" }
    if databaseAgeMax <= .zero { problem = "--etcd-db-max-age must be positive" }
  }
}
