/// The value of `--compatible-with`.
public enum WayBackTarget: Hashable, Sendable {
  case off, auto
  case version(Release)

  public static let versions = (Release.oldestWayBack.minor...Release.own.minor)
    .map { Release(Release.own.major, $0) }

  public init?(_ text: String) {
    let named = Self.versions.first { $0.minorText == text }.map(Self.version)
    guard let target = named ?? ["off": .off, "auto": .auto][text] else { return nil }
    self = target
  }

  /// The release of etcd that is to be able to start on the data directory, if there is one.
  /// A downgrade asks for that without the flag, because its next step is to swap the programs.
  public func release(in state: VersionState) -> Release? {
    let target = state.downgradeTarget.flatMap {
      (.oldestWayBack ..< .ownVersion).contains($0) ? $0 : nil
    }
    return [ceiling(in: state), target].compactMap { $0 }.min()
  }

  /// The version that this member reports to its peers. Every leader, also one of etcd, keeps the
  /// cluster version at or below the lowest of these.
  public func reportedVersion(in state: VersionState) -> ReportedVersion {
    guard let ceiling = ceiling(in: state) else { return .release(.ownRules) }
    // etcd lowers the cluster version in a downgrade only if no member is below the present one.
    let version = max(ceiling, state.decidedVersion ?? ceiling).withoutPatch
    return version < .ownVersion ? .holding(version) : .release(.ownRules)
  }

  private func ceiling(in state: VersionState) -> Release? {
    switch self {
    case .off: nil
    case .auto: state.decidedVersion ?? .oldestWayBack
    case .version(let version): version
    }
  }
}
