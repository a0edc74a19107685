import ApusBase
import ApusCompatibility

/// The faults that the model tolerates. docs/known-problems.md#mixed-clusters sums them up.
enum VersionException: String, CaseIterable {
  /// The rule is recorded only after a member has asked for a newcomer's release. Entries that a
  /// newcomer finds in the log were applied before that, too.
  case writeBeforeRecord
  /// Without a cluster version, members first wait three seconds for a silent founder.
  case missingFounder
  /// The manual forbids a swap while a member is silent. That member may still run the recorded release.
  case swapBesideSilence
  /// The manual forbids an older etcd on an export while other members run. They keep it out, unless
  /// a quorum of them lacks the cluster version too.
  case loneExport
  /// Once a downgrade has lowered the cluster version, Apus has the rules of that version, as an etcd
  /// that has been swapped would.
  case downgradeBesideEtcd
  /// etcd alone does no better, because no entry of Apus is involved.
  case etcdAlone

  func covers(_ kind: VersionFault.Kind, in cluster: VersionCluster) -> Bool {
    let age = cluster.now - cluster.steppedAt
    let state = cluster.members[cluster.leader ?? 0].state
    let differs = kind == .apusDiffers || kind == .etcdDiffers
    switch self {
    case .writeBeforeRecord:
      return differs && age < .seconds(1) && cluster.lastStep.bringsMember
        || kind == .replayDiffers && cluster.members.contains(where: \.replaysForeignEntries)
    case .missingFounder:
      return differs && age < .seconds(4) && state.decidedVersion == nil && cluster.hasSilence
    case .swapBesideSilence:
      // Without a cluster version, the Apus members agree all the same, because they repeat the rule.
      let lasts = kind == .etcdDiffers || kind == .apusDiffers && state.decidedVersion != nil
      return cluster.members.contains(where: \.wasSwappedUnseen)
        && (kind == .replayDiffers || lasts && cluster.hasSilence)
    case .loneExport:
      // A downgrade lets it in, and its release is recorded only then.
      let isLetIn = kind == .etcdDiffers && cluster.lastStep == .downgrade && age < .seconds(1)
      return (isLetIn || [.keptOut, .etcdExits, .replayDiffers].contains(kind))
        && cluster.members.contains(where: \.isLoneExport)
    case .downgradeBesideEtcd:
      if cluster.lastStep == .cancelDowngrade { return kind == .etcdDiffers && age < .seconds(1) }
      return [.etcdDiffers, .replayDiffers, .oldestIgnored].contains(kind) && state.isDowngrading
        && cluster.members.allSatisfy {
          ($0.program.etcd ?? .ownRules).withoutPatch > state.version ?? .ownRules
        }
    case .etcdAlone: return kind == .etcdEndsEtcd
    }
  }
}
