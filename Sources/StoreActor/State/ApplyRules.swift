/// What releases of etcd do differently when they apply an entry: the one place that says so.
///
/// Members that apply an entry unlike others part from them for good. So all members of Apus go by the
/// oldest release that is there, which is replicated itself: see ``Membership/oldestRelease``. What the
/// releases of the others do not agree on is refused before it gets into the log.
public struct ApplyRules: Equatable, Sendable {
  /// Of alarms of two kinds only one is in force: see ``AlarmSet/onlyKind``.
  public let heedsOneAlarm: Bool
  /// Nobody is asked for rights as long as an alarm is in force that was raised since the start.
  public let forgetsRightsUnderAlarm: Bool
  /// An alarm of an unknown kind ends the member.
  public let endsAtUnknownAlarms: Bool
  /// A transaction's nested ones are looked at for rights, too.
  public let guardsNestedTxns: Bool
  /// The puts of a transaction need the right to their lease and to the previous value, too.
  public let guardsPutsInTxns: Bool
  /// Root may end a lease whatever the revision of users and roles was when he asked for it.
  public let letsRootEndLeases: Bool
  /// A permission on a range without keys is refused.
  public let refusesEmptyPermissions: Bool
  /// A member that was not asked itself drops the ranges of a transaction, and what is wrong with them.
  public let dropsUnaskedRanges: Bool
  /// Puts inside of nested transactions cost space.
  public let countsNestedPuts: Bool
  /// Passwords that come in clear, from 3.4, are refused beyond what bcrypt looks at; before, they are cut.
  public let refusesLongPasswords: Bool

  /// As the newest release does.
  public static let complete = ApplyRules(Release(3, 7, .max))

  /// - Parameter release: the oldest one that is there.
  public init(_ release: Release) {
    /// The releases that began with it, one for each line of patches; lines that are older never did.
    func began(_ firsts: (minor: Int, patch: Int)...) -> Bool {
      if let first = firsts.first(where: { $0.minor == release.minor }) {
        return release.patch >= first.patch
      }
      return firsts.allSatisfy { $0.minor < release.minor }
    }
    heedsOneAlarm = !began((6, 0))
    forgetsRightsUnderAlarm = !began((6, 0))
    endsAtUnknownAlarms = !began((6, 0))
    guardsNestedTxns = began((4, 42), (5, 28), (6, 0))
    guardsPutsInTxns = began((4, 44), (5, 30), (6, 11))
    letsRootEndLeases = began((4, 27), (5, 10), (6, 0))
    refusesEmptyPermissions = began((4, 25), (5, 8), (6, 0))
    dropsUnaskedRanges = !began((7, 0))
    countsNestedPuts = began((5, 33), (6, 14), (7, 1))
    refusesLongPasswords = began((4, 28), (5, 0))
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

  /// By the oldest member that is there: its release as far as it is known, else the cluster's version.
  public var applyRules: ApplyRules {
    // 3.0 says that not all members could be asked, nothing about their age.
    guard let cluster = clusterVersion.flatMap(Release.init), cluster >= Release(3, 4) else {
      return oldestRelease.map(ApplyRules.init) ?? .complete
    }
    // What was said of the members may be older than the cluster's version.
    if let oldestRelease, oldestRelease.minor == cluster.minor { return ApplyRules(oldestRelease) }
    return cluster < Release(3, 7) ? ApplyRules(cluster) : .complete
  }
}
