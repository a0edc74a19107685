/// What a member states as its version to its peers.
public enum ReportedVersion: Hashable, Sendable {
  case release(Release)
  /// An Apus member keeps the cluster at this version for the way back.
  case holding(Release)

  /// The highest cluster version that the member allows.
  public var version: Release {
    switch self {
    case .release(let release), .holding(let release): release.withoutPatch
    }
  }

  var release: Release? { if case .release(let release) = self { release } else { nil } }
}

/// Whose rules the Apus members apply, as they have recorded it in the Raft log.
public enum RecordedRule: Hashable, Sendable {
  /// Those of the oldest member's release.
  case oldest(Release, Presence = .unstated)
  /// Those of the oldest etcd, which is newer than the version at which the cluster is held.
  case newer(Release, Presence = .unstated, than: Release)
  /// Those of the last release of the version at which the cluster is held. No member runs etcd.
  case held(Release)

  /// Whether a member runs the recorded release.
  public enum Presence: CaseIterable, Sendable {
    /// One may.
    case unstated
    /// One does. This is stated only for the releases whose rules depend on it.
    case present
    /// None does. Its rules are kept for a rollback, but a silent member need not be taken for it.
    case left
  }

  /// No member is older than Apus.
  public static let newest = RecordedRule.oldest(.ownRules)

  /// The rule of a cluster whose members report this, for a member that has yet to see its record.
  public init?(assumedFrom reports: [ReportedVersion]) {
    let rules: [RecordedRule] = reports.map {
      $0.release.map { .oldest($0, $0.needsMark ? .present : .unstated) } ?? .held($0.version)
    }
    guard let oldest = rules.min(by: { $0.isOlder(than: $1) }) else { return nil }
    self = oldest
  }

  /// The cluster version for which the rule was recorded.
  var version: Release {
    switch self {
    case .oldest(let version, _), .newer(_, _, let version), .held(let version):
      version.withoutPatch
    }
  }

  /// The release whose rules count.
  var release: Release {
    switch self {
    case .oldest(let release, _), .newer(let release, _, _): release
    case .held(let version): Release(version.major, version.minor, .max)
    }
  }

  /// Nil if the rule names no release that a member could run.
  var presence: Presence? {
    switch self {
    case .oldest(_, let presence), .newer(_, let presence, _): presence
    case .held: nil
    }
  }

  var namesNewerEtcd: Bool { release.withoutPatch > version }

  func stating(_ presence: Presence) -> RecordedRule {
    switch self {
    case .oldest(let release, _): .oldest(release, presence)
    case .newer(let release, _, let version): .newer(release, presence, than: version)
    case .held: self
    }
  }

  func isOlder(than other: RecordedRule) -> Bool {
    (version, release) < (other.version, other.release)
  }

  /// The behaviour that the table gives the recorded release.
  var behaviour: Behaviour {
    var rules = release.behaviour
    if release.needsMark, presence != .present { rules.guardsNestedTxns = true }
    // Without etcd, the members must agree with the logs and the members of Apus 0.7.0.
    if presence ?? .left == .left {
      rules.acceptsOutdatedLoginsUnderAlarm = rules.maySkipPermissionsUnderAlarm
    }
    return rules
  }

  /// A patch that is newer than the table may have closed any gap that its predecessors had. So
  /// beside it, Apus refuses whatever its own release refuses.
  var applyRules: Behaviour {
    presence ?? .left != .left && release > release.checkedPatch ? .complete : behaviour
  }
}
