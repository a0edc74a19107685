import ApusBase

/// The leader's next membership change, and its reasons for not making others.
struct MembershipPlan {
  /// A request to join or leave, which the leader has not verified yet.
  struct Request {
    let report: ApplicantReport
    /// Whether the leader has had enough time to get a response from the applicant's URL.
    let isOverdue: Bool
    /// If it replaces a permanent learner, the number of learners before that one's removal. Since
    /// 3.6, etcd does not start with more than it allows (`Finalize` in etcdserver/bootstrap.go).
    let learnerPlaces: Int
  }

  private enum Verdict {
    case change(MembershipChange)
    case wait(Obstacle)
  }

  private(set) var change: MembershipChange?
  /// By member name.
  private(set) var refusals: [String: Obstacle] = [:]
  /// The URLs of the applicants that may join, and that the leader must therefore ask.
  private(set) var applicantURLs: [String] = []
  /// Whether the flags of other members could allow an applicant to join.
  private(set) var needsMemberReports = false

  private let settings: AutopilotSettings
  private let leader: MemberID
  private let view: ClusterView
  private let mayHaveEtcd: Bool
  private let progress: [MemberID: Observation.Progress]
  private let health: FollowerHealth
  private let reports: Reports

  init(
    _ settings: AutopilotSettings, _ observation: Observation, _ health: FollowerHealth,
    _ reports: Reports, _ requests: [Request]
  ) {
    self.settings = settings
    leader = observation.id
    view = observation.view
    mayHaveEtcd = observation.mayHaveEtcd
    progress = observation.progress
    self.health = health
    self.reports = reports
    guard settings.isAutomatic else { return }
    for member in view.members {
      if let verdict = judge(member) { note(verdict, for: member.name) }
    }
    // An applicant whose predecessor is already removed comes first, so that the cluster regains
    // its size before it loses another member.
    let isReplacing = { [view] (request: Request) in
      !view.predecessors(of: request.report.address).isEmpty
    }
    for request in requests.filter({ !isReplacing($0) }) + requests.filter(isReplacing) {
      if let verdict = judge(request) { note(verdict, for: request.report.address.name) }
    }
  }

  /// The refusal that most needs an operator's attention.
  var waiting: (name: String, obstacle: Obstacle)? {
    let sorted = refusals.sorted { $0.key < $1.key }
    return (sorted.first { !$0.value.isRoutine } ?? sorted.first).map { ($0.key, $0.value) }
  }

  private mutating func note(_ verdict: Verdict, for name: String) {
    switch verdict {
    case .change(let next): change = change ?? next
    case .wait(.unhealthy) where health.isInconclusive,
      .wait(.learnerLimit) where health.isInconclusive:
      refusals[name] = .admission
    case .wait(let obstacle): refusals[name] = obstacle
    }
  }

  // MARK: - Members

  private func judge(_ member: ClusterView.Member) -> Verdict? {
    if member.id == leader {
      // A leader that leaves transfers the leadership first (``LeadershipPolicy``).
      return settings.isLeaving ? .wait(view.voters.count == 1 ? .lastVoter : .admission) : nil
    }
    // The leader's flags may be older than the member's, so they count only if the member is gone.
    if reports.member(member)?.pilot?.isLeaving == true
      || settings.leaving.contains(member.name) && health.isGone(member.id)
    {
      return removal(of: member, .leaving)
    }
    guard member.isLearner, member.isMeantToVote else { return nil }
    guard progress[member.id]?.hasCaughtUp == true, health.isStable(member.id) else {
      return .wait(.catchUp)
    }
    let voters = view.voters + [member]
    return health.hasQuorum(voters, of: voters.count)
      ? .change(.promote(member)) : .wait(.unhealthy)
  }

  private func removal(of member: ClusterView.Member, _ reason: MembershipChange.RemovalReason)
    -> Verdict
  {
    let rest = view.voters.filter { $0.id != member.id }
    return health.hasQuorum(rest, of: rest.count)
      ? .change(.remove(member, reason)) : .wait(.unhealthy)
  }

  // MARK: - Applicants

  private mutating func judge(_ request: Request) -> Verdict? {
    let address = request.report.address
    guard request.report.clusterToken == settings.clusterToken else { return .wait(.otherToken) }
    let predecessors = view.predecessors(of: address)
    if request.report.isLeaving {
      guard !predecessors.isEmpty else { return nil }
    } else {
      // The applicant will find its place in the member list.
      if predecessors.contains(where: { $0.id == request.report.id || $0.isReserved(for: address) })
      {
        return nil
      }
      if view.bars(address) { return .wait(.removed) }
    }
    guard isAllowed(address) else { return .wait(request.isOverdue ? .notAllowed : .admission) }
    applicantURLs += address.peerURLs
    guard let applicant = reports.applicant(at: address) else {
      return .wait(request.isOverdue ? .unreachable : .admission)
    }
    guard applicant == request.report, !view.removed.contains(applicant.id) else {
      return .wait(.admission)
    }
    // A predecessor at the applicant's URL has evidently been replaced. One at another URL may be a
    // namesake that is restarting.
    for predecessor in predecessors {
      if predecessor.peerURLs.sorted() == address.peerURLs {
        guard health.isSilent(predecessor.id) else { return .wait(.admission) }
      } else {
        guard health.isGone(predecessor.id) else { return .wait(.nameInUse) }
      }
    }
    if applicant.isLeaving { return predecessors.first.map { removal(of: $0, .leaving) } }
    return admit(request, replacing: predecessors)
  }

  private mutating func isAllowed(_ address: MemberAddress) -> Bool {
    if settings.verifiesPeers || settings.listed.contains(address) { return true }
    needsMemberReports = true
    return view.members.contains { reports.member($0)?.pilot?.listed.contains(address) == true }
  }

  /// Two members cannot share a peer URL, so the predecessor is removed first, but only when
  /// nothing else prevents the addition.
  private mutating func admit(_ request: Request, replacing predecessors: [ClusterView.Member])
    -> Verdict
  {
    let applicant = request.report
    let asksForVote = ChosenID.asksForVote(applicant.id)
    guard predecessors.first?.isMeantToVote ?? asksForVote == asksForVote else {
      return .wait(.admission)
    }
    let others = view.members.filter { !predecessors.contains($0) }
    let learners = others.filter(\.isLearner)
    if let joining = learners.first(where: \.isMeantToVote) {
      if health.isGone(joining.id) { return removal(of: joining, .abandoned) }
      return .wait(.admission)
    }
    // The operator's own learners must not prevent a repair, and a member without data must not count
    // for the quorum. So a future voter may exceed the limit, if every member would apply that.
    let isAtLimit = learners.count >= settings.maxLearners
    guard asksForVote || !isAtLimit else { return .wait(.learnerLimit) }
    // etcd goes by a limit of its own, which it does not report. It exits when a learner that it has
    // refused publishes its name (`UpdateAttributes` in etcdserver/api/membership/cluster.go).
    let needsConsent = isAtLimit || !learners.isEmpty
    let isExtra = needsConsent && others.allSatisfy(acceptsExtraLearner)
    if needsConsent {
      needsMemberReports = true
      guard isExtra || request.isOverdue else { return .wait(.admission) }
    }
    let hasOwnLimit =
      mayHaveEtcd || others.contains { reports.member($0) != nil && !acceptsExtraLearner($0) }
    let mayBeRefused = isAtLimit || hasOwnLimit && learners.count >= request.learnerPlaces
    let isLearner = !needsConsent || isExtra || !mayBeRefused
    if !isLearner {
      // The last resort is a vote from the start, if the other voters are a quorum without it.
      let voters = others.filter { !$0.isLearner }
      guard asksForVote, health.hasQuorum(voters, of: voters.count + 1) else {
        return .wait(.learnerLimit)
      }
    }
    if let predecessor = predecessors.first { return removal(of: predecessor, .replaced) }
    return .change(
      .add(
        ClusterView.Member(id: applicant.id, applicant.address, isLearner: isLearner),
        isExtra: isExtra))
  }

  /// Only etcd refuses such a learner. A member whose URL has passed to an applicant has lost its
  /// data, and applies no more entries.
  private func acceptsExtraLearner(_ member: ClusterView.Member) -> Bool {
    member.id == leader || reports.member(member)?.pilot != nil
      || reports.applicant(at: MemberAddress(name: member.name, peerURLs: member.peerURLs)) != nil
  }
}
