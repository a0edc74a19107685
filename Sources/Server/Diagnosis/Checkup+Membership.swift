import ApusBase
import ApusCompatibility

// Whether the intended members vote, and whether all members apply the log alike.

/// etcd before 3.5.31 and 3.6.12 lists a learner as a voter after `member update`. After a snapshot
/// from such an etcd, a takeover from 3.6 or an interrupted forced start, Apus may count that
/// learner's vote. After a promotion, or if all members run such an etcd, the only evidence is the
/// metric `etcd_server_is_learner`, which a snapshot does not update. So the checks can miss a
/// learner that joined by a snapshot, and suspect a voter whose promotion came in one.
extension Checkup {
  static func membership(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("membership")
    guard !figures.members.isEmpty else {
      outcome.unseen = ["no endpoint serves the member list"]
      return outcome
    }
    let disputes = figures.roleDisputes
    compareMemberLists(figures, roleDisputes: disputes, &outcome)
    // Old releases of etcd list an updated learner as a voter, although it has no vote.
    let disputed = disputes.map(\.id)
    let voters = figures.members.filter { !$0.isLearner && !disputed.contains($0.id) }
    let old = figures.members.filter { $0.etcdBehaviour?.keepsLearnersInUpdates == false }
    if voters.count > 1, !old.isEmpty {
      outcome.unseen.append(
        "whether all these voters have a vote, because etcd on \(old.labels) can list a learner as "
          + "a voter after `member update`; see docs/known-problems.md#mixed-clusters")
    }
    outcome.seen =
      "\(counted(Double(voters.count), "voter")) and "
      + counted(Double(figures.members.count - voters.count), "learner")
    if voters.count == 2 {
      outcome.warn(
        "the cluster has two voters (\(voters.labels)), so the failure of either stops all writes",
        "a third voter is needed; see docs/operate/membership.md#add-a-member")
    }
    for voter in voters where voter.setting("permanent_learner") == 1 {
      let text = "the voter \(voter.label) runs with --permanent-learner or --serving-learner"
      if voter.metrics?.isSet("apus_autopilot_enabled") == true {
        outcome.warn(text, "remove the flag, or it may rejoin as a learner after a recovery")
      } else {
        outcome.details.append("\(text), which has no effect on a voter")
      }
    }
    compareLearnerLimits(figures, &outcome)
    if let values = figures.differences(in: "lease_ttl_min_seconds") {
      outcome.details.append(
        "the shortest lease TTL differs (\(values)); give all members the same --election-timeout")
    }
    return outcome
  }

  /// Any side may be needed for the quorum, and some members may be unseen, so it names none to remove.
  static let differingListsAdvice =
    "do not stop, remove or promote any member yet; follow "
    + "docs/operate/membership.md#member-lists-differ"

  private static func compareMemberLists(
    _ figures: ClusterFigures, roleDisputes: [Dispute], _ outcome: inout Outcome
  ) {
    func warn(_ dispute: Dispute, is claim: String) {
      outcome.warn(
        "the member lists differ: \(dispute.id.hex) is \(claim) \(dispute.sides)",
        differingListsAdvice)
    }
    for dispute in figures.memberDisputes { warn(dispute, is: "a member") }
    for dispute in roleDisputes { warn(dispute, is: "a learner") }
    for member in figures.followersOfStrangers {
      outcome.warn(
        "\(member.label) does not list its leader \((member.answer?.leader ?? 0).hex)",
        "unless it is still catching up, the member lists differ; \(differingListsAdvice)")
    }
    let whole = figures.reportedLists.filter { $0.ids != nil }
    let compared = whole.filter { whole.contains(where: $0.isComparable) }.map(\.owner.id)
    let voters = figures.members.filter { !$0.isLearner }
    let others = voters.filter { !compared.contains($0.id) }
    if voters.count > 1, !others.isEmpty {
      outcome.unseen.append("who votes according to \(others.labels): no list to compare")
    }
  }

  /// etcd judges a new learner by its own limit, and does not report it.
  private static func compareLearnerLimits(_ figures: ClusterFigures, _ outcome: inout Outcome) {
    if let values = figures.differences(in: "max_learners") {
      outcome.details.append("--max-learners differs (\(values)); give all members the same value")
    }
    let changed = figures.members.filter { $0.setting("max_learners") ?? 1 != 1 }
    let others = figures.members.filter { $0.metrics != nil && $0.setting("max_learners") == nil }
    guard !changed.isEmpty, !others.isEmpty else { return }
    let fixed = others.filter { $0.etcdBehaviour?.allowsOneLearner == true }
    if fixed.isEmpty {
      outcome.details.append(
        "check that --max-learners on \(others.labels) is as on \(changed.labels), or a new "
          + "learner can make the member lists differ")
    } else {
      outcome.warn(
        "etcd on \(fixed.labels) allows one learner, unlike --max-learners on \(changed.labels)",
        "set --max-learners=1, or a learner that is added through etcd can make etcd exit")
    }
  }
}

extension MemberFigures {
  /// Nil for Apus, and for a member that has not answered.
  fileprivate var etcdBehaviour: Behaviour? {
    apusVersion == nil ? answer.flatMap { Release($0.version) }?.behaviour : nil
  }
}

extension ClusterFigures {
  /// Each member's value of a setting; nil if they are equal.
  fileprivate func differences(in setting: String) -> String? {
    let values = members.compactMap { member in member.setting(setting).map { (member.label, $0) } }
    guard Set(values.map(\.1)).count > 1 else { return nil }
    return values.map { "\($0) \(Checkup.whole($1))" }.joined(separator: ", ")
  }
}
