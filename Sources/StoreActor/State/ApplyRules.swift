/// All differences between etcd releases in how they apply an entry.
///
/// A member that applies an entry differently from the others diverges permanently. So every Apus
/// member follows the oldest release in the cluster, which is itself replicated state
/// (``Membership/oldestRelease``). Requests on which the other members' releases disagree are
/// refused before they are proposed.
public struct ApplyRules: Equatable, Sendable {
  /// If alarms of two kinds are raised, only one kind is enforced. See ``AlarmSet/onlyKind``.
  public let heedsOneAlarm: Bool
  /// Permission checks are skipped while an alarm that was raised since startup is active.
  public let forgetsRightsUnderAlarm: Bool
  /// An alarm of an unknown kind makes a member of 3.5 exit, which a cluster of 3.4 may have.
  public let endsAtUnknownAlarms: Bool
  /// Permissions are also checked in nested transactions.
  public fileprivate(set) var guardsNestedTxns: Bool
  /// Puts in a transaction also need permission for their lease and for the previous value.
  public let guardsPutsInTxns: Bool
  /// Root may revoke a lease even if the request carries an outdated auth revision.
  public let letsRootEndLeases: Bool
  /// A permission on an empty key range is refused.
  public let refusesEmptyPermissions: Bool
  /// Members other than the caller's skip the ranges of a transaction, and so miss their errors.
  public let dropsUnaskedRanges: Bool
  /// Puts in nested transactions count against the quota.
  public let countsNestedPuts: Bool
  /// Plaintext passwords, which etcd 3.4 proposes, are refused if they exceed bcrypt's length
  /// limit. Older releases truncate them.
  public let refusesLongPasswords: Bool
  /// A learner stays one when its peer URLs are updated.
  public let keepsLearnersInUpdates: Bool

  /// The rules of the newest release.
  public static let complete = ApplyRules(Release(3, 7, .max))

  /// - Parameter release: the oldest release in the cluster.
  public init(_ release: Release) {
    /// Whether `release` has a behaviour, given the first patch of each minor version that has it.
    /// Minor versions older than those listed never have it, and newer ones always do.
    func began(_ firsts: (minor: Int, patch: Int)...) -> Bool {
      if let first = firsts.first(where: { $0.minor == release.minor }) {
        return release.patch >= first.patch
      }
      return firsts.allSatisfy { $0.minor < release.minor }
    }
    heedsOneAlarm = !began((6, 0))
    forgetsRightsUnderAlarm = !began((6, 0))
    endsAtUnknownAlarms = !began((6, 0))
    guardsNestedTxns = began((4, 42), (5, 28), (6, 9))
    guardsPutsInTxns = began((4, 44), (5, 30), (6, 11))
    letsRootEndLeases = began((4, 27), (5, 10), (6, 0))
    refusesEmptyPermissions = began((4, 25), (5, 8), (6, 0))
    dropsUnaskedRanges = !began((7, 0))
    countsNestedPuts = began((5, 33), (6, 14), (7, 1))
    // etcd has this from 3.5.10 on. But only 3.4 proposes such entries, and old logs must apply as before.
    refusesLongPasswords = began((4, 28), (5, 0))
    keepsLearnersInUpdates = began((5, 31), (6, 12))
  }
}

extension Membership {
  /// Whether the cluster has reached the version of Apus, and is not being downgraded. Otherwise it
  /// may have members of older etcd releases.
  public var excludesOlderReleases: Bool {
    downgrade?.isEnabled != true
      && clusterVersion.flatMap(Release.init) ?? Release(3, 0) >= Release(3, 7)
  }

  /// The oldest release that may take part in Raft. etcd checks the cluster version itself, but
  /// an exported data directory has none.
  public var peerVersionMin: String { excludesOlderReleases ? "3.7.0" : "3.0.0" }

  /// The rules of the oldest member's release if that is known, and otherwise of the cluster
  /// version.
  public var applyRules: ApplyRules {
    guard let release = rulingRelease else { return .complete }
    let etcd = release.newerMember ?? release
    var rules = ApplyRules(etcd)
    if etcd.needsMark, release.mark != .present { rules.guardsNestedTxns = true }
    return rules
  }

  /// The oldest etcd that may be a member; nil if none is known. Rules that are kept only for the
  /// way back do not count.
  public var oldestEtcd: Release? {
    guard let release = rulingRelease, release != .own, !release.isImitated, release.mark != .left
    else { return nil }
    return release.newerMember ?? release.withoutMark
  }

  /// The limit of learners under which a member with this `--max-learners` proposes. Before 3.6,
  /// etcd's is a constant (`maxLearners` in etcdserver/api/membership/cluster.go).
  public func learnerLimit(flag: Int) -> Int {
    oldestEtcd ?? .own < Release(3, 6) ? min(flag, 1) : flag
  }

  private var rulingRelease: Release? {
    guard let cluster = decidedVersion else { return oldestRelease }
    // The recorded release may predate an upgrade, so it counts only if it matches the cluster
    // version.
    if oldestRelease?.minor == cluster.minor { return oldestRelease }
    return cluster < Release(3, 7) ? cluster : nil
  }
}

extension Release {
  /// Apus up to 0.5.0 guards nested transactions under these releases, although they do not. Its logs
  /// must replay as they were applied, and once etcd has left, it must agree with newer members. So
  /// the true rule holds only while the record's mark says that such an etcd is a member.
  public var needsMark: Bool { minor == 6 && !ApplyRules(self).guardsNestedTxns }
}
