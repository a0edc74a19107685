import ApusCompatibility

/// Faults that Apus has had, which the model must find. Each undoes its fix from outside the core.
public enum VersionPlant: String, CaseIterable, Sendable {
  /// The rule is not repeated for a member that has taken over etcd's store in a cluster without a version.
  case ruleNotRepeated
  /// Apus on an export does not learn the cluster version from its peers, and follows an etcd that they keep out.
  case versionNotLearned
  /// Besides that, a member at the newest cluster version replaces an older rule without all answers.
  case ruleReplacedEarly
  /// The rule is not repeated after a takeover in a cluster that has a version.
  case takeoverIgnored

  /// How it must show.
  var fault: VersionFault {
    VersionFault(kind: self == .ruleReplacedEarly ? .endless : .apusDiffers, exception: nil)
  }

  func spoil(_ event: VersionCore.Event) -> VersionCore.Event {
    guard self == .versionNotLearned || self == .ruleReplacedEarly,
      case .answered(let answer?, let peer, let time) = event
    else {
      return event
    }
    var blind = VersionAnswer(answer.server)
    blind.isNewestEtcd = answer.isNewestEtcd
    return .answered(blind, by: peer, askedAt: time)
  }

  func drops(_ announcement: Announcement, _ status: VersionCore.Status) -> Bool {
    self == (status.versions.decidedVersion == nil ? .ruleNotRepeated : .takeoverIgnored)
      && announcement == status.versions.rule.map { .member($0) }
  }

  func extraRule(_ status: VersionCore.Status) -> RecordedRule? {
    let isDue = status.versions.excludesOlderReleases && status.versions.rule ?? .newest != .newest
    return self == .ruleReplacedEarly && isDue ? .newest : nil
  }
}
