import StoreActor

// What the versions of the members say about the cluster's.

extension Release {
  /// Whether the lowest version of all members takes the place of the cluster's.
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
