/// What the log last said about going back to an older release.
public struct DowngradeInfo: Hashable, Sendable {
  public let isEnabled: Bool
  /// `X.Y.Z`, or empty while none is under way.
  public let targetVersion: String

  public init(isEnabled: Bool, targetVersion: String) {
    self.isEnabled = isEnabled
    self.targetVersion = isEnabled ? targetVersion : ""
  }
}

/// What the Raft log has said about versions.
public struct VersionState: Hashable, Sendable {
  /// `X.Y.Z` as the log has it, or nil while no leader has set it.
  public var clusterVersion: String? { didSet { version = clusterVersion.flatMap(Release.init) } }
  public private(set) var version: Release?
  /// Nil until somebody has asked for one.
  public var downgrade: DowngradeInfo?
  /// Nil until an Apus member has recorded one. A snapshot of an etcd member lacks it.
  public var rule: RecordedRule?

  public init(
    clusterVersion: String? = nil, downgrade: DowngradeInfo? = nil, rule: RecordedRule? = nil
  ) {
    (self.clusterVersion, self.downgrade, self.rule) = (clusterVersion, downgrade, rule)
    version = clusterVersion.flatMap(Release.init)
  }

  /// The cluster version, unless it only means that a founder did not respond.
  public var decidedVersion: Release? { version.flatMap { $0 >= .oldestSupported ? $0 : nil } }
  public var isDowngrading: Bool { downgrade?.isEnabled == true }
  var downgradeTarget: Release? { downgrade.flatMap { Release($0.targetVersion) } }

  /// Whether the cluster has reached the version of Apus, and is not being downgraded. Otherwise it
  /// may have members of older etcd releases.
  public var excludesOlderReleases: Bool { !isDowngrading && version ?? .undecided >= .ownVersion }

  /// The oldest release that may take part in Raft. etcd checks the cluster version itself, but
  /// an exported data directory has none.
  public var peerVersionMin: Release { excludesOlderReleases ? .ownVersion : .undecided }

  /// Whether that release of etcd starts in this cluster (`MustDetectDowngrade` in etcdserver).
  public func admits(_ release: Release) -> Bool { decidedVersion ?? release <= release }

  /// The rules by which Apus applies entries: those of the oldest member's release. If only the
  /// cluster version is known, as at a takeover, they are those of its newest patch, so that Apus
  /// applies nothing that etcd may have refused.
  public var applyRules: Behaviour { ruleInForce(otherwise: \.checkedPatch).applyRules }

  /// What the oldest member may do. A proposer makes up for the checks that this lacks.
  public var oldestRules: Behaviour { ruleInForce().behaviour }

  /// The oldest etcd that may be a member; nil if none is known. Rules that are kept only for the
  /// way back do not count.
  public var oldestEtcd: Release? {
    let rule = ruleInForce()
    return rule == .newest || rule.presence ?? .left == .left ? nil : rule.release
  }

  /// Whether members of etcd 3.4 may be there. See ``Behaviour/hasOldAuth``.
  public var hasOldAuth: Bool { (decidedVersion ?? rule?.version)?.behaviour.hasOldAuth == true }

  /// Whether the store's tables may hold a stale membership.
  public var isLegacy: Bool { decidedVersion?.behaviour.hasVersionedStore == false }

  /// The limit of learners under which a member with this `--max-learners` proposes.
  public func learnerLimit(flag: Int) -> Int {
    oldestEtcd?.behaviour.allowsOneLearner == true ? min(flag, 1) : flag
  }

  /// - Parameter patch: the release to assume for a cluster version that has no record.
  private func ruleInForce(otherwise patch: (Release) -> Release = \.self) -> RecordedRule {
    guard let decidedVersion else { return rule ?? .newest }
    // The record may predate an upgrade, so it counts only if it matches the cluster version.
    if let rule, rule.version == decidedVersion.withoutPatch { return rule }
    return decidedVersion < .ownVersion ? .oldest(patch(decidedVersion)) : .newest
  }
}
