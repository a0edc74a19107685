import StoreActor

// Derives the cluster version from the members' versions.

extension Release {
  /// The version that should replace this cluster version, if one is due.
  ///
  /// - Parameter lowest: the lowest minor version of all members.
  func successor(lowest: Release, downgrade: DowngradeInfo?) -> Release? {
    guard let downgrade, downgrade.isEnabled else { return lowest > self ? lowest : nil }
    guard let target = Release(downgrade.targetVersion), target.isOneMinorBelow(self) else {
      return nil
    }
    // Since 3.6 the version is lowered first (`decideClusterVersion` in
    // server/etcdserver/version/monitor.go), whereas 3.5 waits for a member of the older release.
    return self >= Release(3, 6) || lowest == target ? target : nil
  }

  /// Whether a downgrade to this version of the cluster is over: all members are of that release.
  func isEnd(of downgrade: DowngradeInfo, for members: [Release]) -> Bool {
    downgrade.isEnabled && Release(downgrade.targetVersion) == self
      && members.allSatisfy { Release($0.major, $0.minor) == self }
  }
}

extension Membership {
  /// The release to record as ``oldestRelease``, or nil if the record is to stay as it is.
  ///
  /// - Parameter versions: what the members have reported. Some may be unreachable.
  func oldestReleaseToRecord(among versions: [Release]) -> Release? {
    let isComplete = versions.count == members.count
    guard isComplete || oldestRelease == nil else { return nil }
    let etcd = versions.filter { !$0.isImitated && $0 != .own }.min()
    if let cluster = decidedVersion, versions.contains(cluster.imitated),
      etcd?.minor != cluster.minor
    {
      // The release that has left the cluster is the one that a rollback brings back.
      return isComplete && oldestRelease?.minor != cluster.minor ? cluster.imitated : nil
    }
    return etcd.flatMap { $0 < .own && $0 != oldestRelease ? $0 : nil }
  }
}
