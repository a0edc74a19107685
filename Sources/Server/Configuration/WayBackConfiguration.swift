public import ApusCompatibility

/// The flags that keep a data directory usable by etcd.
public struct WayBackConfiguration: Sendable, Equatable {
  /// Lets a download change the default, also for members with a `--config-file`.
  static let defaultVariable = "APUS_COMPATIBLE_WITH_DEFAULT"

  private static let versions = WayBackTarget.versions.map(\.minorText)
  private static let list = versions.joined(separator: ", ")

  static let flags: [FlagSpec] = [
    FlagSpec(
      "compatible-with", .choice(["off", "auto"] + versions), default: "off",
      "Release of etcd that can start on the data directory at any time: \(list), off, or "
        + "auto for the cluster's version. The cluster version does not rise above it."),
    FlagSpec(
      "etcd-db-max-age", .duration, default: "30s",
      "With --compatible-with, how long member/snap/db may lack a change before it is updated.",
      unitlessMinimum: .seconds(1)),
  ]

  public var target: WayBackTarget
  public let databaseAgeMax: Duration
  /// Why a member cannot start with these values.
  private(set) var problem: String?

  init(_ values: FlagValues) {
    let named = WayBackTarget(values.text("compatible-with").lowercased())
    target = named ?? .off
    databaseAgeMax = values.duration("etcd-db-max-age")
    if named == nil { problem = "--compatible-with must be \(Self.list), auto or off" }
    if databaseAgeMax <= .zero { problem = "--etcd-db-max-age must be positive" }
  }
}
