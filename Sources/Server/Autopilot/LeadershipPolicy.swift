import ApusBase

/// Moves the leadership to the healthy voter with the highest `--leader-priority`.
///
/// Elections are unchanged, so safety does not depend on priorities. A transfer suspends writes for
/// up to an election timeout, so repeated transfers to one member back off exponentially.
struct LeadershipPolicy: Sendable {
  private let settings: AutopilotSettings
  private var attempts: [MemberID: (at: Instant, pause: Duration)] = [:]

  init(settings: AutopilotSettings) { self.settings = settings }

  /// Whether this member gives the leadership away as soon as anybody can take it.
  var wantsToYield: Bool { settings.isLeaving || settings.priority == 0 }

  /// On the leader: the member to transfer the leadership to now, if any.
  mutating func chooseSuccessor(
    _ observation: Observation, _ health: FollowerHealth, _ reports: Reports, now: Instant
  ) -> MemberID? {
    let own = settings.isLeaving ? -1 : settings.priority
    let candidates = observation.view.voters.compactMap { voter -> (id: MemberID, priority: Int)? in
      guard voter.id != observation.id, health.isHealthy(voter.id),
        let report = reports.member(voter), report.priority > own,
        report.pilot?.isLeaving != true, report.pilot?.canLead != false, isDue(voter.id, now)
      else { return nil }
      return (voter.id, report.priority)
    }
    guard let best = candidates.max(by: { $0.priority < $1.priority }),
      wantsToYield || health.isStable(best.id)
    else { return nil }
    noteAttempt(best.id, now)
    return best.id
  }

  /// On a follower: whether to ask for the leadership, because the leader knows no priorities.
  mutating func claimsLeadership(
    _ observation: Observation, from leader: MemberReport?, since: Instant, now: Instant
  ) -> Bool {
    guard let leader, leader.pilot == nil, settings.priority > leader.priority, !settings.isLeaving,
      observation.canLead, observation.view[id: observation.id]?.isLearner == false,
      now - since >= shortestPause, isDue(observation.id, now)
    else { return false }
    noteAttempt(observation.id, now)
    return true
  }

  private var shortestPause: Duration { settings.electionTimeout * 4 }
  private var longestPause: Duration { settings.electionTimeout * 256 }

  private func isDue(_ id: MemberID, _ now: Instant) -> Bool {
    attempts[id].map { now - $0.at >= $0.pause } ?? true
  }

  private mutating func noteAttempt(_ id: MemberID, _ now: Instant) {
    let longest = longestPause
    attempts = attempts.filter { now - $0.value.at < longest * 2 }
    let pause =
      wantsToYield
      ? settings.electionTimeout * 2
      : attempts[id].map { min($0.pause * 2, longest) } ?? shortestPause
    attempts[id] = (now, pause)
  }
}
