// Whether the intended members vote, and whether all members apply the log alike.

import ApusCompatibility

extension Checkup {
  static func membership(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("membership")
    guard !figures.members.isEmpty else {
      outcome.unseen = ["no endpoint serves the member list"]
      return outcome
    }
    let voters = figures.members.filter { !$0.isLearner }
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
    compareMemberLists(figures, &outcome)
    compareLearnerLimits(figures, &outcome)
    if let values = figures.differences(in: "lease_ttl_min_seconds") {
      outcome.details.append(
        "the shortest lease TTL differs (\(values)); give all members the same --election-timeout")
    }
    return outcome
  }

  private static func compareMemberLists(_ figures: ClusterFigures, _ outcome: inout Outcome) {
    let lists = figures.members.compactMap(figures.memberList)
    for one in lists {
      guard let other = lists.first(where: { $0.ids != one.ids && $0.span.overlaps(one.span) })
      else { continue }
      return outcome.warn(
        "\(one.owner) and \(other.owner) have different member lists; only one of them has "
          + one.ids.symmetricDifference(other.ids).sorted().joined(separator: ", "),
        "give all members the same --max-learners, and replace those whose list differs from the "
          + "leader's; see docs/operate/membership.md#replace-a-failed-member")
    }
  }

  /// etcd and Apus up to 0.6.0 judge a new learner by their own limit, and do not report it.
  private static func compareLearnerLimits(_ figures: ClusterFigures, _ outcome: inout Outcome) {
    if let values = figures.differences(in: "max_learners") {
      outcome.details.append("--max-learners differs (\(values)); give all members the same value")
    }
    let changed = figures.members.filter { $0.setting("max_learners") ?? 1 != 1 }
    let others = figures.members.filter { $0.metrics != nil && $0.setting("max_learners") == nil }
    guard !changed.isEmpty, !others.isEmpty else { return }
    let fixed = others.filter { member in
      member.apusVersion == nil
        && member.answer.flatMap { Release($0.version) }?.behaviour.allowsOneLearner == true
    }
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

/// The IDs that one member has listed during a span of applied entries. Lists of different spans may
/// differ merely because one member lags.
private struct MemberList {
  let owner: String
  let ids: Set<String>
  let span: ClosedRange<Double>
}

extension ClusterFigures {
  fileprivate func memberList(of member: MemberFigures) -> MemberList? {
    func known(_ metrics: Metrics?) -> Set<String> {
      let series = metrics?.series("etcd_network_known_peers") ?? []
      return Set(series.filter { $0.value > 0 }.compactMap { $0["Remote"] })
    }
    let (ids, applied) = (known(member.metrics), "etcd_server_proposals_applied_total")
    guard ids.isEmpty else {
      guard ids == known(member.earlier), let first = member.earlier?[applied],
        let last = member.metrics?[applied], first <= last
      else { return nil }
      return MemberList(owner: member.label, ids: ids, span: first...last)
    }
    // Older releases of etcd lack that metric.
    let identity = endpoints.compactMap { try? $0.identity.get() }.first { $0.member == member.id }
    guard let listed = identity?.members, let index = member.answer?.appliedIndex else {
      return nil
    }
    return MemberList(
      owner: member.label, ids: Set(listed.map { String($0, radix: 16) }),
      span: Double(index)...Double(index))
  }

  /// Each member's value of a setting; nil if they are equal.
  fileprivate func differences(in setting: String) -> String? {
    let values = members.compactMap { member in member.setting(setting).map { (member.label, $0) } }
    guard Set(values.map(\.1)).count > 1 else { return nil }
    return values.map { "\($0) \(Checkup.whole($1))" }.joined(separator: ", ")
  }
}
