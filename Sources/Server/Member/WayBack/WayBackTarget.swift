import ApusBase
import ApusConfiguration
import StoreActor

extension WayBackConfiguration.Target {
  /// The release of etcd that is to be able to start on the data directory, if there is one.
  /// A downgrade asks for that without the flag, because its next step is to swap the programs.
  func release(in membership: Membership) -> Release? {
    [ceiling(in: membership), membership.downgradeTarget].compactMap { $0 }.min()
  }

  /// The version that this member reports to its peers. Every leader, also one of etcd, keeps the
  /// cluster version at or below the lowest of these.
  func reportedVersion(in membership: Membership) -> Release {
    guard let ceiling = ceiling(in: membership) else { return .own }
    // etcd lowers the cluster version in a downgrade only if no member is below the present one.
    let version = max(ceiling, membership.decidedVersion ?? ceiling)
    return version.minor < Release.own.minor ? version.imitated : .own
  }

  private func ceiling(in membership: Membership) -> Release? {
    self == .auto ? membership.decidedVersion ?? .oldestWayBack : Release(rawValue)
  }
}
