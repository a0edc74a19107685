import ApusAutopilot
import ApusBase
import ApusBootstrap
import RaftActor
import StoreActor

/// The planted bugs of this layer. Each function returns its first argument unless one is planted.
extension AutopilotWorld {
  func planted(
    _ decision: AutomaticStart.Step, _ machine: Machine, _ responses: [String: Report]
  ) -> AutomaticStart.Step {
    guard case .wait = decision, let ticket = machine.ticket else { return decision }
    let views = responses.sorted { $0.key < $1.key }.compactMap { $0.value.member?.view }
    if plant == .foundingOnSilence, views.isEmpty, oracle.committed.count > machines.count {
      let record = MemberRecord(id: ticket.id, peerURLs: [machine.url], name: machine.name)
      let alone = Membership(members: [record], removed: [], clusterVersion: nil)
      return .admitted(
        .init(view: ClusterView(cluster: ticket.id, alone), id: ticket.id, isFounder: true))
    }
    if plant == .emptiedMemberKeepsID, let view = views.first,
      let former = view.members.first(where: { $0.name == machine.name })
    {
      return .admitted(.init(view: view, id: former.id, isFounder: false))
    }
    return decision
  }

  func planted(_ observation: Observation) -> Observation {
    var observation = observation
    if plant == .removedMemberReturns { observation.view.barredNames = [] }
    if plant == .deadMemberKept {
      for slot in observation.view.members.indices
      where observation.view.members[slot].peerURLs.isEmpty {
        observation.view.members[slot].name = "dead"
      }
    }
    return observation
  }

  func planted(
    _ action: Autopilot.Action?, _ member: Machine.Member, _ observation: Observation
  ) -> Autopilot.Action? {
    guard action == nil, member.core.role == .leader, member.ticks % 10 == 0 else { return action }
    let others = observation.view.members.filter { $0.id != member.core.id }
    func silence(_ id: MemberID) -> UInt64 { now - (member.heardAt[id] ?? now) }
    switch plant {
    case .silentMemberRemoved:
      return others.first { !$0.isLearner && silence($0.id) > 3 * options.electionTimeout }
        .map { .change(.remove($0, .abandoned)) }
    case .everyLearnerPromoted:
      return others.first { $0.isLearner && $0.hasRun }.map { .change(.promote($0)) }
    default: return nil
    }
  }

  func planted(_ change: MembershipChange) -> ConfChange {
    guard plant == .deadMemberKept, case .remove(let dead, .replaced) = change else {
      return change.confChange
    }
    // Only its URL is freed for the successor.
    return ConfChange(
      kind: .updateNode, nodeID: dead.id,
      context: MemberContext(record: MemberRecord(id: dead.id, peerURLs: [])).encoded())
  }
}
