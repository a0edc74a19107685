public import ApusBase

/// Decides whether a process without usable data founds a cluster, joins one, or waits.
///
/// The caller works in rounds: it saves ``ticket``, sends ``report`` to the URLs from
/// ``beginRound(now:)``, and passes the responses that arrive within
/// ``AutopilotSettings/pollTimeout`` to ``endRound(responses:now:)``.
public struct Applicant: Sendable {
  public enum Decision: Equatable, Sendable {
    case wait(Obstacle)
    /// Write the first entries of a cluster with these members, and start as the given one.
    case found(ClusterView, as: MemberID)
    /// Start with an empty log as the given member, which the cluster has added.
    case join(ClusterView, as: MemberID)
  }

  /// Limits what unauthenticated requests can make this process remember and dial.
  private static let callersMax = 16

  public private(set) var ticket: Ticket
  public private(set) var obstacle: Obstacle
  /// Why the backup target forbids a founding. It never keeps a process from joining.
  public var backupObstacle: Obstacle?
  private let settings: AutopilotSettings
  private var generator: SeededGenerator
  /// Members that are not in the flags: from the latest member lists, and from Raft requests.
  private var learnedURLs: [String] = []
  private var callers: [(url: String, at: Instant)] = []
  private var chosenCluster: ClusterID?
  private var roundBeganAt = Instant.zero
  /// The founders as they last responded, all without data, and when they first did so.
  private var blankFounders: (members: [ClusterView.Member], since: Instant)?

  /// - Parameter asksForVote: false if the process was a learner that an operator had added.
  public init(settings: AutopilotSettings, ticket: Ticket, asksForVote: Bool = true, seed: UInt64) {
    self.settings = settings
    self.ticket = ticket
    generator = SeededGenerator(seed: seed)
    obstacle = ticket.knowsCluster ? .cluster : .founders
    // Another owner means that the ticket was copied from a process that may use the same ID.
    if ticket.owner != settings.address { chooseID(asksForVote: asksForVote) }
  }

  public var report: Report {
    .applicant(
      ApplicantReport(
        address: settings.address, id: ticket.id, isLeaving: settings.isLeaving,
        founders: settings.founders, clusterToken: settings.clusterToken,
        refusesToFound: refusesToFound || backupObstacle == .backupHistory, cluster: chosenCluster))
  }

  /// A running member has sent a Raft request, so it has a member with this process's URL.
  public mutating func called(byMemberAt urls: [String], now: Instant) {
    callers.removeAll { urls.contains($0.url) }
    callers = (callers + urls.map { ($0, now) }).suffix(Self.callersMax)
  }

  // MARK: - Rounds

  /// - Returns: the URLs to ask.
  public mutating func beginRound(now: Instant) -> [String] {
    roundBeganAt = now
    guard obstacle != .left else { return [] }
    let urls = settings.listed.flatMap(\.peerURLs) + learnedURLs + callers.map(\.url)
    return Set(urls).subtracting(settings.address.peerURLs).sorted()
  }

  /// - Parameter responses: by URL, to the requests of this round only.
  public mutating func endRound(responses: [String: Report], now: Instant) -> Decision {
    guard obstacle != .left else { return .wait(.left) }
    callers = callers.filter { now - $0.at <= callMemory }
    chosenCluster = nil
    let members = responses.sorted { $0.key < $1.key }.compactMap(\.value.member)
    let decision =
      members.isEmpty ? decideFounding(responses, now) : decideJoining(members, responses)
    if case .wait(let reason) = decision { obstacle = reason }
    return decision
  }

  // MARK: - Founding

  private var callMemory: Duration { settings.pollTimeout * 5 }

  private var refusesToFound: Bool { ticket.knowsCluster || !settings.mayFound || !callers.isEmpty }

  /// Only the first voter decides, so all founders get the same IDs. The others find their IDs in
  /// its member list. Permanent learners join afterwards, unless nobody else could vote.
  private mutating func decideFounding(_ responses: [String: Report], _ now: Instant) -> Decision {
    let founders = settings.founders
    guard !refusesToFound, founders.contains(settings.address) else { return .wait(.cluster) }
    if let backupObstacle { return .wait(backupObstacle) }
    let reports = founders.filter { $0 != settings.address }.compactMap { founder in
      founder.peerURLs.lazy.compactMap { responses[$0]?.applicant }.first
    }
    if reports.contains(where: \.refusesToFound) { return .wait(.cluster) }
    guard
      reports.allSatisfy({ $0.founders == founders && $0.clusterToken == settings.clusterToken })
    else { return .wait(.foundersDiffer) }
    guard reports.map(\.address) == founders.filter({ $0 != settings.address }),
      let own = report.applicant
    else { return .wait(.founders) }
    let all = (reports + [own]).sorted { $0.address.name < $1.address.name }
    let hasVoter = all.contains { ChosenID.asksForVote($0.id) }
    func votes(_ id: MemberID) -> Bool { !hasVoter || ChosenID.asksForVote(id) }
    guard all.first(where: { votes($0.id) }) == own else { return .wait(.founders) }
    let members = all.map { ClusterView.Member(id: $0.id, $0.address, isLearner: !votes($0.id)) }
      .sorted { $0.id < $1.id }
    // Responses are from different moments. Equal IDs in two rounds prove that all founders were
    // without data in between, because an ID is lost with its disk. That period must outlast a
    // round, so that no founder still gets the response of a former member. It also gives members
    // that are not in the flags time to dial.
    if blankFounders?.members != members { blankFounders = (members, now) }
    guard let since = blankFounders?.since, roundBeganAt >= since + settings.pollTimeout else {
      return .wait(.founders)
    }
    let voters = members.filter { !$0.isLearner }
    let cluster = ChosenID.cluster(founders: voters)
    return .found(ClusterView(cluster: cluster, members: voters), as: ticket.id)
  }

  // MARK: - Joining

  private mutating func decideJoining(
    _ members: [MemberReport], _ responses: [String: Report]
  ) -> Decision {
    ticket.knowsCluster = true
    learnedURLs = members.flatMap { $0.view.members.flatMap(\.peerURLs) }
    let leaders = members.filter(\.isLeader)
    guard Set(leaders.map(\.view.cluster)).count <= 1 else { return .wait(.twoClusters) }
    let leader = leaders.first
    if settings.isLeaving {
      if leader?.view.predecessors(of: settings.address).isEmpty == true { return .wait(.left) }
    } else if let decision = takePlace(in: members.map(\.view), leader?.view, responses) {
      return decision
    } else if leader?.view.bars(settings.address) == true {
      return .wait(.removed)
    }
    guard let leader, let pilot = leader.pilot, pilot.isAutomatic else {
      return .wait(leader != nil || hasForeignLeader(members) ? .manualLeader : .quorum)
    }
    if let former = leader.view.predecessors(of: settings.address).first,
      former.isMeantToVote != ChosenID.asksForVote(ticket.id)
    {
      chooseID(asksForVote: former.isMeantToVote)
    }
    chosenCluster = leader.view.cluster
    // Refusals go by name, so `removed` is meant for a namesake.
    let refusal = pilot.refusals[settings.address.name] ?? .admission
    return .wait(refusal == .removed ? .admission : refusal)
  }

  /// Nil unless the cluster has a member that this process may become.
  private mutating func takePlace(
    in views: [ClusterView], _ leader: ClusterView?, _ responses: [String: Report]
  ) -> Decision? {
    // An ID that has run while its ticket exists means that the disk was restored from a copy.
    if views.contains(where: { $0.removed.contains(ticket.id) || $0[id: ticket.id]?.hasRun == true }
    ) {
      chooseID(asksForVote: ChosenID.asksForVote(ticket.id))
    }
    if let view = views.first(where: { $0[id: ticket.id] != nil }) {
      let isFirstList = view.cluster == ChosenID.cluster(founders: view.members)
      return isFirstList ? .found(view, as: ticket.id) : .join(view, as: ticket.id)
    }
    guard let view = leader ?? views.first,
      let reserved = view.members.first(where: { $0.isReserved(for: settings.address) })
    else { return nil }
    // One member that lags may not know that this ID has run. The leader knows, or else somebody.
    let isConfirmed =
      leader != nil
      || view.members.allSatisfy { member in
        member == reserved
          || member.peerURLs.contains { responses[$0]?.member?.view[id: reserved.id] == reserved }
      }
    return isConfirmed ? .join(view, as: reserved.id) : nil
  }

  /// etcd does not say who leads, so its member is the leader unless Apus members say otherwise.
  private func hasForeignLeader(_ members: [MemberReport]) -> Bool {
    let pilots = members.compactMap(\.pilot)
    return pilots.count < members.count && (pilots.isEmpty || pilots.contains { $0.leader != 0 })
  }

  private mutating func chooseID(asksForVote: Bool) {
    ticket.owner = settings.address
    ticket.id = ChosenID.member(asksForVote: asksForVote, using: &generator)
  }
}
