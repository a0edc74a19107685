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
  /// - Parameter hasEtcd: whether one of them is known to run etcd.
  func oldestReleaseToRecord(among versions: [Release], hasEtcd: Bool = false) -> Release? {
    guard var wanted = newOldestRelease(among: versions, hasEtcd: hasEtcd) ?? oldestRelease else {
      return nil
    }
    let etcd = wanted.newerMember ?? wanted.withoutMark
    if versions.contains(etcd) {
      wanted.mark = etcd.needsMark ? .present : nil
    } else if versions.count == members.count,
      versions.contains(etcd.imitated) || wanted.mark != nil
    {
      wanted.mark = .left
    }
    return wanted == oldestRelease ? nil : wanted
  }

  private func newOldestRelease(among versions: [Release], hasEtcd: Bool) -> Release? {
    let isComplete = versions.count == members.count
    let real = versions.filter { !$0.isImitated }
    let etcd = real.filter { $0 != .own }.min()
    guard let cluster = decidedVersion, versions.contains(cluster.imitated) else {
      guard let etcd, etcd < .own else {
        return isRecordOutdated(among: versions, hasEtcd: hasEtcd) ? .own : nil
      }
      return isComplete || oldestRelease?.mark == .left || etcd < oldestRelease ?? .own ? etcd : nil
    }
    if let seen = (etcd ?? (hasEtcd ? real.first : nil)).map(cluster.recording) {
      // An unreachable member may be an older etcd.
      let isOldest =
        oldestRelease.map { $0.isImitated || $0.mark == .left || seen < $0 }
        ?? (seen.newerMember == nil)
      return isComplete || isOldest ? seen : nil
    }
    // The release that has left the cluster is the one that a rollback brings back, unless it is newer.
    let hasNewerLeft = oldestRelease?.newerMember.map { !real.contains($0) } ?? false
    return isComplete && (hasNewerLeft || oldestRelease?.minor != cluster.minor)
      ? cluster.imitated : nil
  }

  /// Whether the recorded release can no longer be a member. The record must not stay then, because it
  /// would rule again without a cluster version: after an export, or after a restore with etcd's tools.
  private func isRecordOutdated(among versions: [Release], hasEtcd: Bool) -> Bool {
    guard let old = oldestRelease, old.minor < Release.own.minor else { return false }
    // Another member may still reach an older etcd, and would record it again.
    let areAllNewest = versions.count(where: { $0 == .own }) == members.count
    guard decidedVersion == nil else { return areAllNewest && excludesOlderReleases }
    // etcd 3.7 exits at the announcements of 3.5 and older.
    return areAllNewest || hasEtcd && old.newerMember ?? old < Release(3, 6)
  }
}
