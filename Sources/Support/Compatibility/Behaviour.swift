// What each release of etcd does differently. Support for a new release begins in this file.

extension Release {
  /// The release whose behaviour Apus has, and which it reports to clients.
  public static let own = Release(3, 7, 5)
  /// The first release that applies entries as ``own`` does. Apus states this one to its peers, so
  /// that members of different Apus releases do not take each other for etcd.
  public static let ownRules = Release(3, 7, 1)
  /// The newest patch of each minor release whose source was compared with ``Behaviour``.
  static let newestChecked = [Release(3, 4, 45), Release(3, 5, 37), Release(3, 6, 18), own]
  /// The version of a cluster or a store of that release.
  public static let ownVersion = own.withoutPatch
  /// The cluster version that a leader sets while a founder is missing. Every release takes part at it.
  ///
  /// The receiving member then checks its clients' transactions itself, so one that lags may refuse
  /// a transaction just after its permission was granted.
  public static let undecided = Release(3, 0)
  /// What etcd takes a peer for that states no version.
  public static let unstated = Release(2, 0)
  /// The oldest release that Apus can replace.
  public static let oldestSupported = Release(3, 4)
  /// The oldest release to which `--compatible-with` and downgrades lead.
  public static let oldestWayBack = Release(3, 5)

  public var behaviour: Behaviour { Behaviour(self) }

  /// The newest checked patch of this minor release, or this release if there is none.
  var checkedPatch: Release { Self.newestChecked.first { $0.withoutPatch == withoutPatch } ?? self }
}

/// What one release does where releases differ.
public struct Behaviour: Hashable, Sendable {
  // How it applies entries. Members that differ here diverge permanently, so every Apus member
  // follows ``VersionState/applyRules``, and refuses the requests on which the others may disagree.

  /// If alarms of two kinds are raised, only one kind is enforced.
  public let heedsOneAlarm: Bool
  /// A member may skip permission checks during an alarm. etcd before 3.5.36 does so until it restarts
  /// (etcd#22386), and Apus 0.7.0 under the rules of any 3.5. Apus cannot know whether a member
  /// has, so it always checks, and proposes no request that it would refuse.
  public let maySkipPermissionsUnderAlarm: Bool
  /// Because of that, it applies a deletion although users or roles have changed since the caller
  /// logged in. Clients that have the permission rely on this, so Apus does the same for them until
  /// an etcd member restarts.
  public internal(set) var acceptsOutdatedLoginsUnderAlarm: Bool
  /// An alarm of an unknown kind makes a member of 3.5 exit, which a cluster of 3.4 may have.
  public let endsAtUnknownAlarms: Bool
  /// Permissions are also checked in nested transactions.
  public internal(set) var guardsNestedTxns: Bool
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
  /// A learner stays one when its peer URLs are updated, as in all later releases.
  public let keepsLearnersInUpdates: Bool
  /// It ignores the hash of a password in an entry, and needs the options of a new user.
  public let hasOldAuth: Bool
  /// Its simple tokens end with the index of the login's own entry.
  public let countsTokensFromEntry: Bool
  /// The limit of learners is a constant (`maxLearners` in etcdserver/api/membership/cluster.go).
  public let allowsOneLearner: Bool

  // How it talks to its peers, and keeps its members and versions.

  /// It serves both kinds of Raft stream.
  public let hasRaftStreams: Bool
  /// It exits at an announcement that lacks the form of a v2 request.
  public let needsLegacyAnnouncements: Bool
  /// Its own announcements have only that form, at which etcd 3.7 exits.
  public let makesLegacyAnnouncements: Bool
  /// Its store states a version, and the store's tables hold the authoritative membership.
  public let hasVersionedStore: Bool
  /// A downgrade lowers the cluster version without waiting for a member of the older release
  /// (`decideClusterVersion` in server/etcdserver/version/monitor.go).
  public let lowersVersionFirst: Bool

  /// The behaviour of Apus itself.
  public static let complete = Release.own.behaviour

  fileprivate init(_ release: Release) {
    /// Whether `release` has a change, given the first release of each minor version that has it.
    /// Minor versions older than those listed never have it, and newer ones always do.
    func since(_ firsts: (major: Int, minor: Int, patch: Int)...) -> Bool {
      let first = firsts.first { ($0.major, $0.minor) == (release.major, release.minor) }
      return (release.major, release.minor, release.patch) >= first ?? firsts[firsts.count - 1]
    }
    heedsOneAlarm = !since((3, 6, 0))
    maySkipPermissionsUnderAlarm = !since((3, 6, 0))
    acceptsOutdatedLoginsUnderAlarm = !since((3, 5, 36), (3, 6, 0))
    endsAtUnknownAlarms = !since((3, 6, 0))
    guardsNestedTxns = since((3, 4, 42), (3, 5, 28), (3, 6, 9))
    guardsPutsInTxns = since((3, 4, 44), (3, 5, 30), (3, 6, 11))
    letsRootEndLeases = since((3, 4, 27), (3, 5, 10), (3, 6, 0))
    refusesEmptyPermissions = since((3, 4, 25), (3, 5, 8), (3, 6, 0))
    dropsUnaskedRanges = !since((3, 7, 0))
    countsNestedPuts = since((3, 5, 33), (3, 6, 14), (3, 7, 1))
    // etcd has this from 3.5.10 on. But only 3.4 proposes such entries, and old logs must apply as before.
    refusesLongPasswords = since((3, 4, 28), (3, 5, 0))
    // 3.5.31 has this too, but a cluster with that release may also have an early 3.6.
    keepsLearnersInUpdates = since((3, 6, 12))
    hasOldAuth = since((3, 4, 0)) && !since((3, 5, 0))
    countsTokensFromEntry = since((3, 5, 0)) && !since((3, 5, 3))
    allowsOneLearner = !since((3, 6, 0))
    hasRaftStreams = since((2, 1, 0))
    needsLegacyAnnouncements = !since((3, 5, 0))
    makesLegacyAnnouncements = !since((3, 6, 0))
    hasVersionedStore = since((3, 6, 0))
    lowersVersionFirst = since((3, 6, 0))
  }
}

extension Release {
  /// Apus up to 0.5.0 guards nested transactions under these releases, although they do not. Its logs
  /// must replay as they were applied, and once etcd has left, it must agree with newer members. So
  /// the true rule holds only while the record says that such an etcd is present.
  var needsMark: Bool { withoutPatch == Release(3, 6) && !behaviour.guardsNestedTxns }
}
