import ApusAutopilot
import ApusBase
import RaftActor
import StoreActor

/// Checks the `autopilot` layer against the true state of all machines.
struct AutopilotOracle {
  private(set) var cluster: ClusterID?
  /// Every entry that a member has applied, and so could have acknowledged to a client.
  private(set) var committed: [Entry] = []
  /// As of the last committed entry.
  private(set) var membership = Membership()
  private(set) var lastChange: LogIndex = 0
  private(set) var barredNames: Set<String> = []
  /// After a forced start or a disk from an older copy, Raft promises nothing any more. Only
  /// ``Invariant/lastCopy`` is checked then.
  var mayHaveForked = false
  /// The writes that a member of any history has applied.
  private var acknowledged: Set<Bytes> = []
  private var leaders: [Term: MemberID] = [:]

  /// A new cluster may only come into being when nothing is left of the previous one.
  mutating func starts(_ cluster: ClusterID, among machines: [Machine]) throws(Violation) {
    guard cluster != self.cluster, !mayHaveForked else { return }
    let holders = machines.filter { $0.data != nil }.map(\.name)
    try require(
      holders.isEmpty, .singleCluster, "a second cluster begins while \(holders) have data")
    self = AutopilotOracle(cluster: cluster)
  }

  mutating func elected(_ id: MemberID, in term: Term, log: [Entry]) throws(Violation) {
    guard !mayHaveForked else { return }
    try require(leaders[term, default: id] == id, .electionSafety, "term \(term) has two leaders")
    leaders[term] = id
    // The votes for an old term may arrive after a newer leader has committed entries.
    guard let last = committed.last(where: { $0.term <= term }) else { return }
    try require(
      log.count >= last.index && log[Int(last.index) - 1] == last, .leaderCompleteness,
      "the leader of term \(term) lacks the committed entry \(last.index)")
  }

  /// - Returns: whether the entry is newly committed.
  mutating func applied(_ entry: Entry, _ after: Membership) throws(Violation) -> Bool {
    if entry.data.first == 0 { acknowledged.insert(entry.data) }
    guard !mayHaveForked else { return false }
    guard entry.index > committed.count else {
      try require(
        committed[Int(entry.index) - 1] == entry, .committedImmutable,
        "the committed entry \(entry.index) was replaced")
      return false
    }
    committed.append(entry)
    if entry.kind == .configurationChange {
      lastChange = entry.index
      if (try? ConfChange(decoding: entry.data))?.context == Membership.barringContext {
        barredNames.formUnion(membership.members.filter { after[id: $0.id] == nil }.map(\.name))
      }
    }
    membership = after
    return true
  }

  /// A machine deletes, overwrites or abandons these entries, and relies on one of `logs` instead.
  func givesUp(_ entries: ArraySlice<Entry>, on machine: Machine, for logs: [[Entry]])
    throws(Violation)
  {
    let writes = acknowledged.intersection(entries.map(\.data))
    let missing = logs.map { writes.subtracting($0.map(\.data)).count }.min() ?? writes.count
    try require(
      missing == 0, .lastCopy,
      "\(machine.name) gives up \(missing) acknowledged writes that its new data lacks")
  }

  /// Checks a change that a leader makes by itself.
  ///
  /// - Parameter responsive: the members from which the leader has had a message recently.
  func check(
    _ change: MembershipChange, of before: Membership, responsive: Set<MemberID>,
    among machines: [Machine]
  ) throws(Violation) {
    guard !mayHaveForked else { return }
    func machine(_ member: ClusterView.Member) -> Machine? {
      machines.first { member.peerURLs == [$0.url] }
    }
    var voters = before.confState.voters
    switch change {
    case .add(let member, _), .promote(let member):
      try require(
        !barredNames.contains(member.name), .operatorIntent,
        "\(member.name) was removed by hand and returns")
      guard case .add = change, member.isLearner else {
        try require(
          machine(member)?.purpose != .learner, .operatorIntent,
          "a learner that was added by hand gets a vote")
        voters.append(member.id)
        break
      }
      // The voters stay the same, so they may have lost their quorum only before.
      return
    case .remove(let member, _):
      let isIntact = machine(member)?.usableData?.id == member.id
      try require(
        !isIntact || member.isLearner || machine(member)?.hasAskedToLeave == true, .operatorIntent,
        "\(member.name) has its data and was not asked to leave, but is removed")
      voters.removeAll { $0 == member.id }
    }
    try require(
      voters.count(where: responsive.contains) > voters.count / 2, .configurationSafety,
      "\(change) costs the quorum")
  }
}
