import ApusBase
import RaftActor
import StoreActor

/// Follows a WAL of etcd, to find the changes that etcd and Apus may judge differently.
///
/// Before 3.5.31, etcd lists a learner as a voter once it is updated (etcd#21694). It then refuses to
/// promote that learner, and accepts another one beyond its limit.
struct MislistedLearners {
  private var membership: Membership
  private var updated: Set<MemberID>
  private(set) var doubtful: Set<MemberID> = []

  /// - Parameter listed: as etcd lists the members in the snapshot that has this configuration.
  init(listed: Membership, _ state: ConfState) {
    updated = Set(listed.confState.voters).intersection(state.learners)
    membership = listed
    membership.reconcile(state)
  }

  /// - Parameter isStored: whether etcd's store shows if it has accepted an added member.
  mutating func follow(_ change: ConfChange, isStored: Bool) {
    let learners = updated.filter(membership.isLearner)
    let wasLearner = membership.isLearner(change.nodeID)
    guard (try? membership.apply(change, maxLearners: .max)) != nil else { return }
    switch change.kind {
    case .updateNode: if wasLearner { updated.insert(change.nodeID) }
    case .addNode: doubtful.formUnion(learners.intersection([change.nodeID]))
    case .addLearnerNode: if !isStored { doubtful.formUnion(learners) }
    case .removeNode: if isStored { doubtful.remove(change.nodeID) }
    }
  }
}
