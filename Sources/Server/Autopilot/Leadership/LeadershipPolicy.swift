import ApusBase
import RaftActor

/// Decides when the leadership moves and to whom, for every reason but an operator's `move-leader`.
///
/// A handover suspends writes for several syncs in a row. So a leader that can go on hands over only
/// if those are known to be quick, and only to a member that is preferred or would commit much faster.
/// Elections do not ask this policy, so safety does not depend on it.
struct LeadershipPolicy: Sendable {
  private typealias Reason = LeadershipMove.Reason

  /// A successor must commit this many times as fast, because the leader's own clients pay a further
  /// round trip afterwards.
  private static let gainFactor = 2
  /// Members probe their round trips at different times, and agree on a change only after this long.
  private static let distancePatience: Duration = .seconds(10)

  /// What is known about the present term.
  private struct Tenure {
    var term: Term = 0
    /// They outlast the reports, because a shutdown has no time to ask.
    var priorities: [MemberID: Int] = [:]
    /// Whether this member already lacked CPU time when an operator chose it; nil if none has.
    var wasChosenStarved: Bool?
    var hasNearerVoterSince: Instant?
    var handoverEnd = Instant.zero
  }

  private let settings: AutopilotSettings
  private var tenure = Tenure()
  /// A handover can fail or come back, so those to the same member for the same reason back off.
  private var attempts: [(move: LeadershipMove, at: Instant, pause: Duration)] = []
  private var probation = Probation()

  init(settings: AutopilotSettings) { self.settings = settings }

  func isHandingOver(now: Instant) -> Bool { now < tenure.handoverEnd }

  func isOnProbation(now: Instant) -> Bool { now < probation.end }

  /// On the leader: whether to ask for the others' reports. A member with a higher priority calls by itself.
  func needsReports(_ observation: Observation) -> Bool {
    settings.priority == 0 || reasons(observation).contains { $0 != .priority }
  }

  // MARK: - Decisions

  /// On the leader, several times per election timeout: the handover to begin now, if any.
  mutating func step(
    _ observation: Observation, _ health: FollowerHealth, _ reports: Reports, now: Instant
  ) -> LeadershipMove? {
    let voters = survey(observation, health, reports)
    let choices = reasons(observation).map { reason in
      (reason, voters.filter { suits($0, reason, among: voters, observation, health) })
    }
    let hasNearerVoter = choices.contains { $0 == .distance && !$1.isEmpty }
    tenure.hasNearerVoterSince = hasNearerVoter ? tenure.hasNearerVoterSince ?? now : nil
    guard observation.transferee == 0, !isHandingOver(now: now) else { return nil }
    for (reason, suitable) in choices {
      guard let best = best(of: suitable.filter { isDue($0.id, reason, now) }) else { continue }
      if reason == .priority, settings.priority > 0, !health.isStable(best.id) { continue }
      if reason == .distance, now - (tenure.hasNearerVoterSince ?? now) < Self.distancePatience {
        continue
      }
      return begin(best.id, reason, now)
    }
    return nil
  }

  /// The leader is about to stop or to be removed, so any successor is better than an election. A
  /// follower knows too little about the others, and can only offer itself.
  mutating func replaceLeader(
    _ observation: Observation, _ health: FollowerHealth?, _ reports: Reports, now: Instant
  )
    -> LeadershipMove?
  {
    guard observation.isLeader else {
      return mayClaim(observation) ? begin(observation.id, .departure, now) : nil
    }
    let voters = survey(observation, health, reports)
    return best(of: voters).map { begin($0.id, .departure, now) }
  }

  /// On a follower: asks for the leadership if the leader knows no priorities.
  mutating func claim(
    _ observation: Observation, from leader: MemberReport?, since: Instant, now: Instant
  ) -> LeadershipMove? {
    guard let leader, leader.pilot == nil, settings.priority > leader.priority,
      mayClaim(observation), now - since >= shortestPause, isDue(observation.id, .priority, now)
    else { return nil }
    return begin(observation.id, .priority, now)
  }

  // MARK: - When

  private func reasons(_ observation: Observation) -> [Reason] {
    // A member that is starved of CPU time stands still, unlike the one that the operator has chosen.
    let hasBegunToStarve = observation.slowness == .cpu && tenure.wasChosenStarved == false
    let seeksSpeed = settings.handsOver && (!observation.isChosen || hasBegunToStarve)
    return Reason.allCases.filter { reason in
      switch reason {
      case .departure: false
      case .stalledWAL: settings.handsOver && observation.reserve == .timedOut
      case .stalledStore: observation.isStoreStalled
      case .damage: observation.needsRepair
      case .fullDisk: settings.handsOver && !observation.hasSpace
      case .leaving: settings.isLeaving
      case .slowWAL:
        settings.handsOver && observation.reserve == .full(isDraining: false)
          || seeksSpeed && observation.reserve != .available && observation.slowness == .disk
      case .slowness: seeksSpeed && [.cpu, .network].contains(observation.slowness)
      case .priority: true
      case .distance: seeksSpeed && observation.leadingDelay >= DelayHistory.noticeableMilliseconds
      }
    }
  }

  // MARK: - To whom

  /// The other voters that show a sign of life.
  private mutating func survey(
    _ observation: Observation, _ health: FollowerHealth?, _ reports: Reports
  ) -> [Candidate] {
    if tenure.term != observation.term { tenure = Tenure(term: observation.term) }
    if observation.isChosen, tenure.wasChosenStarved == nil {
      tenure.wasChosenStarved = observation.slowness == .cpu
    }
    return observation.view.voters.compactMap { voter -> Candidate? in
      guard voter.id != observation.id, let progress = observation.progress[voter.id] else {
        return nil
      }
      let report = reports.member(voter)
      if let report { tenure.priorities[voter.id] = report.priority }
      return Candidate(
        id: voter.id, priority: tenure.priorities[voter.id] ?? AutopilotSettings.defaultPriority,
        progress: progress,
        isResponsive: progress.isActive || health?.wasJustHeard(voter.id) == true, report: report,
        roundTrip: observation.roundTrips[voter.id])
    }.filter { $0.presence > 0 }
  }

  private func suits(
    _ voter: Candidate, _ reason: Reason, among voters: [Candidate], _ observation: Observation,
    _ health: FollowerHealth
  ) -> Bool {
    let isWilling = voter.isFit && voter.priority > 0
    let isReady = observation.isSettled && voter.report != nil && health.isHealthy(voter.id)
    var quick = voters.filter { isQuick($0.progress, $0.delays) }.map(\.id)
    if let own = observation.progress[observation.id], isQuick(own, observation.delays) {
      quick.append(observation.id)
    }
    let isCheap = isWilling && quick.contains(voter.id) && quick.count >= observation.quorum
    switch reason {
    case .departure, .stalledWAL, .stalledStore: return true
    case .damage: return voter.isFit
    case .fullDisk:
      let roomy = voters.filter { $0.report?.pilot?.hasSpace == true }.map(\.id)
      return isWilling && roomy.contains(voter.id) && roomy.count >= observation.quorum
    case .leaving: return isReady && voter.isFit
    case .slowWAL: return isCheap && voter.report != nil
    case .slowness: return isReady && isCheap && commitsFaster(voter, among: voters, observation)
    case .priority: return isReady && isCheap && voter.priority > settings.priority
    case .distance:
      return isReady && isCheap && voter.priority >= settings.priority
        && commitsFaster(voter, among: voters, observation)
    }
  }

  private func commitsFaster(
    _ voter: Candidate, among voters: [Candidate], _ observation: Observation
  ) -> Bool {
    let all = (voters.map(\.delays) + [observation.delays]).filter { !$0.isEmpty }
    guard !voter.delays.isEmpty, all.count >= observation.quorum else { return false }
    // No leader commits before a quorum has had its turn on the CPU and on the disk.
    func quorumWait(_ cause: DelayCause) -> Int {
      all.map { $0[cause] ?? 0 }.sorted()[observation.quorum - 1]
    }
    let expected = max(voter.leadingDelay, quorumWait(.cpu)) + quorumWait(.disk)
    return expected * Self.gainFactor < observation.leadingDelay + quorumWait(.disk)
  }

  private func best(of voters: [Candidate]) -> Candidate? {
    voters.max {
      $0.rank(lagTicksMax: lagTicksMax).lexicographicallyPrecedes($1.rank(lagTicksMax: lagTicksMax))
    }
  }

  private func mayClaim(_ observation: Observation) -> Bool {
    observation.canLead && settings.priority > 0 && !settings.isLeaving
      && observation.view[id: observation.id]?.isLearner == false
  }

  /// A member is quick if it acknowledges entries within half an election timeout. The lag fades
  /// between rare writes, so the syncs that the member reports count too.
  private func isQuick(_ progress: Observation.Progress, _ delays: Delays) -> Bool {
    progress.lagTicks <= lagTicksMax
      && Duration.milliseconds(delays[.disk] ?? 0) < settings.electionTimeout / 2
  }

  private var lagTicksMax: Int { (settings.electionTicks - 1) / 2 }

  // MARK: - How often

  private var shortestPause: Duration { settings.electionTimeout * 4 }

  private func isDue(_ id: MemberID, _ reason: Reason, _ now: Instant) -> Bool {
    // If all stores hang, each successor passes the leadership on, so trying another one is no use.
    !attempts.contains {
      $0.move.reason == reason && now - $0.at < $0.pause
        && ($0.move.successor == id || reason == .stalledStore)
    }
  }

  private mutating func begin(_ id: MemberID, _ reason: Reason, _ now: Instant) -> LeadershipMove {
    let move = LeadershipMove(successor: id, reason: reason)
    let isInsistent =
      settings.priority == 0 || [.stalledWAL, .leaving].contains(reason)
    let longestPause = settings.electionTimeout * 256
    attempts.removeAll { now - $0.at >= longestPause * 2 }
    let last = attempts.firstIndex { $0.move == move }.map { attempts.remove(at: $0) }
    let pause = last.map { min($0.pause * 2, longestPause) } ?? shortestPause
    attempts.append((move, now, isInsistent ? shortestPause : pause))
    tenure.handoverEnd = now + settings.electionTimeout * 2
    if [.stalledWAL, .slowWAL, .slowness].contains(reason) { probation.begin(now: now) }
    return move
  }
}
