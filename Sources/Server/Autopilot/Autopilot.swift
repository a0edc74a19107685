public import ApusBase

/// Decides the membership changes and leadership transfers of a running member.
///
/// It keeps nothing that a new leader would need: every step follows from the membership and from
/// what the members report. So a replacement continues wherever a change of leader interrupts it.
public struct Autopilot: Sendable {
  public enum Action: Equatable, Sendable {
    case change(MembershipChange)
    case move(LeadershipMove)
  }

  /// What the caller has to do after one step.
  public struct Output: Equatable, Sendable {
    /// The URLs to send ``request(_:)`` to. Each needs one call of ``responded(_:at:now:)``.
    public var polls: [String] = []
    public var action: Action?
  }

  /// Limits what unauthenticated requests can make this member remember.
  private static let requestsMax = 64

  /// What this member is waiting for, and on behalf of which member.
  public private(set) var waiting: (name: String, obstacle: Obstacle)?
  /// The members that are known to be unfit to lead. Only the leader learns of all of them.
  public private(set) var unfitToLead: [MemberID] = []
  private let settings: AutopilotSettings
  /// The processes that have asked to join or leave, by name.
  private var applicants: [String: (report: ApplicantReport, since: Instant, at: Instant)] = [:]
  /// See ``MembershipPlan/Request/learnerPlaces``. Followers note them too, in case they come to lead.
  private var learnerPlaces: [String: Int] = [:]
  /// When a member last reported that it wants to leave, has a priority, or is unfit to lead.
  private var memberAskedAt: Instant?
  private var responses: [String: (report: Report, at: Instant)] = [:]
  private var pendingPolls: Set<String> = []
  private var nextPoll = Instant.zero
  /// On a follower: the leader's priority, which cannot change during its term.
  private var leaderPriority: Int?
  private var nextAction = Instant.zero
  private var epoch: (term: Term, leader: MemberID, since: Instant) = (0, 0, .zero)
  private var health: FollowerHealth?
  private var refusals: [String: Obstacle] = [:]
  private(set) var leadership: LeadershipPolicy

  public init(settings: AutopilotSettings) {
    self.settings = settings
    leadership = LeadershipPolicy(settings: settings)
  }

  public func report(_ observation: Observation) -> Report {
    .member(
      MemberReport(
        view: observation.view,
        pilot: PilotReport(
          id: observation.id, leader: observation.leader, isAutomatic: settings.isAutomatic,
          isLeaving: settings.isLeaving, priority: settings.priority, canLead: observation.canLead,
          listed: settings.listed, refusals: refusals, delays: observation.delays,
          hasSpace: observation.hasSpace)))
  }

  /// The report for requests, without the lists that grow over a cluster's life.
  public func request(_ observation: Observation) -> Report {
    var observation = observation
    (observation.view.removed, observation.view.barredNames) = ([], [])
    return report(observation)
  }

  public mutating func received(_ request: Report, now: Instant) {
    switch request {
    case .applicant(let report):
      let known = applicants[report.address.name]
      guard settings.isAutomatic, known != nil || applicants.count < Self.requestsMax else {
        return
      }
      // A removed host that still runs must not displace the request of its successor.
      if let known, known.report.address != report.address, report.cluster == nil { return }
      applicants[report.address.name] = (report, known?.since ?? now, now)
    case .member(let report):
      if report.pilot?.isLeaving == true || report.pilot?.canLead == false
        || report.priority != AutopilotSettings.defaultPriority
      {
        memberAskedAt = now
      }
    }
  }

  /// - Parameter report: nil if the request has failed.
  public mutating func responded(_ report: Report?, at url: String, now: Instant) {
    pendingPolls.remove(url)
    responses[url] = report.map { ($0, now) }
  }

  /// Call this several times per election timeout.
  public mutating func step(_ observation: Observation, now: Instant) -> Output {
    forget(observation, now)
    noteLearnerPlaces(observation)
    var output = Output()
    let reports = reports(observation)
    unfitToLead = observation.view.voters.filter {
      $0.id == observation.id ? !observation.canLead : reports.member($0)?.pilot?.canLead == false
    }.map(\.id)
    let urls: [String]
    if observation.isLeader {
      (output.action, urls) = lead(observation, reports, now)
    } else {
      (output.action, urls) = follow(observation, reports, now)
    }
    if output.action != nil { nextAction = now + settings.pollInterval }
    if !urls.isEmpty, now >= nextPoll {
      let isUrgent = observation.isLeader && (!applicants.isEmpty || now - epoch.since < memory)
      nextPoll = now + (isUrgent ? settings.pollInterval : settings.pollTimeout)
      output.polls = urls.filter { pendingPolls.insert($0).inserted }
    }
    return output
  }

  /// Asks the ``LeadershipPolicy`` without waiting for the next step.
  mutating func reviewLeadership(_ observation: Observation, now: Instant) -> LeadershipMove? {
    guard observation.isLeader else { return nil }
    let health =
      health ?? FollowerHealth(observation, electionTimeout: settings.electionTimeout, now: now)
    return leadership.step(observation, health, reports(observation), now: now)
  }

  /// The leader is about to stop or to be removed.
  mutating func replaceLeader(_ observation: Observation, now: Instant) -> LeadershipMove? {
    forget(observation, now)
    return leadership.replaceLeader(observation, health, reports(observation), now: now)
  }

  func reports(_ observation: Observation) -> Reports {
    Reports(responses.mapValues(\.report), cluster: observation.view.cluster)
  }

  /// Longer than an applicant's round, even if a member hangs.
  private var memory: Duration { settings.pollTimeout * 3 }

  private mutating func forget(_ observation: Observation, _ now: Instant) {
    if (observation.term, observation.leader) != (epoch.term, epoch.leader) {
      epoch = (observation.term, observation.leader, now)
      (health, responses, refusals, nextPoll, leaderPriority) = (nil, [:], [:], now, nil)
    }
    let memory = memory
    applicants = applicants.filter { now - $0.value.at < memory }
    responses = responses.filter { now - $0.value.at < memory }
    if let asked = memberAskedAt, now - asked >= memory { memberAskedAt = nil }
  }

  private mutating func noteLearnerPlaces(_ observation: Observation) {
    let view = observation.view
    let known = learnerPlaces
    learnerPlaces = applicants.compactMapValues { applicant in
      guard !observation.isLearnerLimitFixed else { return nil }
      let address = applicant.report.address
      return view.predecessors(of: address).contains { !$0.isMeantToVote && $0.hasRun }
        ? view.members.count(where: \.isLearner) : known[address.name]
    }
  }

  private mutating func lead(
    _ observation: Observation, _ reports: Reports, _ now: Instant
  ) -> (Action?, urls: [String]) {
    var health =
      health ?? FollowerHealth(observation, electionTimeout: settings.electionTimeout, now: now)
    health.update(observation, now: now)
    self.health = health
    let requests = applicants.sorted { $0.key < $1.key }.map(\.value)
      .filter { $0.report.cluster == observation.view.cluster }
      .map {
        MembershipPlan.Request(
          report: $0.report, isOverdue: now - max($0.since, epoch.since) > memory,
          learnerPlaces: learnerPlaces[$0.report.address.name] ?? 0)
      }
    let plan = MembershipPlan(settings, observation, health, reports, requests)
    refusals = plan.refusals
    waiting = plan.waiting
    let asksMembers =
      plan.needsMemberReports || memberAskedAt != nil || leadership.needsReports(observation)
    let others = asksMembers ? observation.view.members.filter { $0.id != observation.id } : []
    let urls = others.flatMap(\.peerURLs) + plan.applicantURLs
    guard now >= nextAction else { return (nil, urls) }
    if observation.isSettled, let change = plan.change { return (.change(change), urls) }
    return (reviewLeadership(observation, now: now).map(Action.move), urls)
  }

  private mutating func follow(
    _ observation: Observation, _ reports: Reports, _ now: Instant
  ) -> (Action?, urls: [String]) {
    let isStuck = observation.leader == 0 && now - epoch.since > memory
    waiting = isStuck ? applicants.keys.min().map { ($0, .quorum) } : nil
    // A leader with priority 0 asks by itself, so a follower with the default priority is silent.
    let wantsToLead =
      observation.canLead
      && settings.priority > max(leaderPriority ?? 0, AutopilotSettings.defaultPriority)
    // The leader must know the priorities, and who is unfit, before it has to choose a successor.
    let hasUntoldPriority =
      leaderPriority == nil && settings.priority != AutopilotSettings.defaultPriority
    guard settings.isLeaving || wantsToLead || hasUntoldPriority || !observation.canLead,
      let leader = observation.view[id: observation.leader]
    else { return (nil, []) }
    let report = reports.member(leader)
    leaderPriority = report?.priority ?? leaderPriority
    if settings.isLeaving, let report {
      let obstacle =
        report.pilot?.isAutomatic == true
        ? report.pilot?.refusals[settings.address.name] ?? .admission : .manualLeader
      waiting = (settings.address.name, obstacle)
    }
    let claim = leadership.claim(observation, from: report, since: epoch.since, now: now)
    return (claim.map(Action.move), leader.peerURLs)
  }
}

/// The recent responses to a member's requests.
struct Reports {
  private let byURL: [String: Report]
  private let cluster: ClusterID

  init(_ byURL: [String: Report], cluster: ClusterID) {
    self.byURL = byURL
    self.cluster = cluster
  }

  /// Nil unless this very member has responded at its URL.
  func member(_ member: ClusterView.Member) -> MemberReport? {
    member.peerURLs.lazy.compactMap { byURL[$0]?.member }.first {
      $0.view.cluster == cluster && $0.pilot?.id ?? member.id == member.id
    }
  }

  /// Nil unless an applicant with this address has responded at its URL.
  func applicant(at address: MemberAddress) -> ApplicantReport? {
    address.peerURLs.lazy.compactMap { byURL[$0]?.applicant }.first {
      $0.address == address && $0.cluster == cluster
    }
  }
}
