import ApusBase
import StoreActor

@testable import ApusAutopilot

func address(_ name: String) -> MemberAddress {
  MemberAddress(name: name, peerURLs: ["http://\(name):2380"])
}

func settings(_ name: String, listed: [String] = ["a", "b", "c"]) -> AutopilotSettings {
  AutopilotSettings(address: address(name), listed: listed.map(address))
}

/// Cluster 7, whose members have run and have the IDs 1, 2, 3 and so on.
func view(_ names: [String] = ["a", "b", "c"]) -> ClusterView {
  let records = names.enumerated().map { position, name in
    MemberRecord(
      id: MemberID(position + 1), peerURLs: address(name).peerURLs, name: name,
      clientURLs: ["client"])
  }
  return ClusterView(cluster: 7, Membership(members: records, removed: []))
}

/// Member 1 as a leader, and the processes around it. Changes are recorded, but not applied.
struct Scene {
  var leader: Autopilot
  var observation: Observation
  var silent: Set<MemberID> = []
  /// Followers that respond, but whose disks hang.
  var stalled: Set<MemberID> = []
  var applicant: Applicant?
  /// It always arrives just after the applicant's request.
  var laterRequest: Report?
  /// Whether the leader's requests reach the applicant.
  var isApplicantReachable = true
  /// The flags of the followers that respond to requests, by ID.
  var followers: [MemberID: AutopilotSettings] = [:]
  var unfit: Set<MemberID> = []
  var full: Set<MemberID> = []
  var delays: [MemberID: Delays] = [:]
  var lagTicks = 0
  private(set) var now = Instant.zero

  init(_ flags: AutopilotSettings = settings("a"), _ view: ClusterView = view()) {
    leader = Autopilot(settings: flags)
    observation = Observation(id: 1, view: view, leader: 1, term: 2, isSettled: true)
  }

  mutating func start(_ flags: AutopilotSettings) {
    applicant = Applicant(settings: flags, ticket: Ticket(), seed: 1)
  }

  mutating func run(seconds: Int) -> [Autopilot.Action] {
    (0..<seconds * 10).compactMap { _ in step() }
  }

  private mutating func step() -> Autopilot.Action? {
    now = now + .milliseconds(100)
    observation.commit += 1
    for id in observation.view.members.map(\.id) {
      let match = silent.contains(id) || stalled.contains(id) ? 0 : observation.commit
      observation.progress[id] = .init(
        match: match, isActive: !silent.contains(id), lagTicks: lagTicks)
    }
    var reports: [String: Report] = [:]
    for (id, flags) in followers {
      let report = Autopilot(settings: flags).report(
        Observation(
          id: id, view: observation.view, leader: 1, canLead: !unfit.contains(id),
          hasSpace: !full.contains(id), delays: delays[id] ?? [:]))
      leader.received(report, now: now)
      reports[flags.address.peerURLs[0]] = report
    }
    _ = applicant?.endRound(responses: ["leader": leader.report(observation)], now: now)
    if let report = applicant?.report, let url = report.applicant?.address.peerURLs[0] {
      leader.received(report, now: now)
      if isApplicantReachable { reports[url] = report }
    }
    if let laterRequest { leader.received(laterRequest, now: now) }
    let output = leader.step(observation, now: now)
    for url in output.polls { leader.responded(reports[url], at: url, now: now) }
    return output.action
  }
}
