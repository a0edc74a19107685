// Where a cluster falls short of the recommended configuration.

extension Checkup {
  /// Other configurations can be intended, so this gives advice, and never a finding.
  static func production(_ figures: ClusterFigures) -> Outcome {
    var outcome = Outcome("production")
    let members = figures.members.filter { $0.setting("max_learners") != nil }
    guard !members.isEmpty else {
      outcome.unseen = ["no member reports its settings"]
      return outcome
    }
    let others = figures.members.filter { $0.setting("max_learners") == nil }
    if !others.isEmpty { outcome.unseen = ["the settings of \(others.labels)"] }
    var advice: [String] = []
    func advise(_ text: String, unless isMet: (MemberFigures) -> Bool) {
      let lacking = members.filter { !isMet($0) }
      if !lacking.isEmpty { advice.append("\(text) on \(lacking.labels)") }
    }
    let learners = figures.members.count(where: \.isLearner)
    let voters = figures.members.count - learners
    if voters < 3 || voters.isMultiple(of: 2) { advice.append("use three or five voters") }
    advise("require mutual TLS from clients and peers") { $0.setting("mutual_tls") == 1 }
    if !members.contains(where: { $0.metrics?["apus_auth_enabled"] == 1 }) {
      advice.append("enable authentication")
    }
    advise("set --backup-to with --backup-key-file") { $0.setting("backup_encryption") == 1 }
    advise("set --membership=auto") { $0.metrics?["apus_autopilot_enabled"] == 1 }
    advise("set --space-policy=auto") { $0.setting("space_policy_auto") == 1 }
    // Beside etcd, a higher limit may be unsafe.
    advise("to leave a place for a voter's replacement, raise --max-learners") {
      !others.isEmpty || $0.setting("max_learners") ?? 0 > Double(learners)
    }
    outcome.details = advice
    outcome.seen =
      advice.isEmpty
      ? "the settings follow docs/deploy/production.md" : "docs/deploy/production.md advises:"
    return outcome
  }
}
