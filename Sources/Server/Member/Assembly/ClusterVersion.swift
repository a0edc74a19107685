import StoreActor

// Derives the cluster version from the members' versions.

extension Release {
  /// Whether this version, the lowest of all members, should replace the current cluster version.
  func isDue(after current: Release, downgrade: DowngradeInfo?) -> Bool {
    guard let downgrade, downgrade.isEnabled else { return self > current }
    return isOneMinorBelow(current) && Release(downgrade.targetVersion) == self
  }

  /// Whether a downgrade to this version of the cluster is over: all members are of that release.
  func isEnd(of downgrade: DowngradeInfo, for members: [Release]) -> Bool {
    downgrade.isEnabled && Release(downgrade.targetVersion) == self
      && members.allSatisfy { Release($0.major, $0.minor) == self }
  }
}
