import ApusAutopilot
import ApusBase
import ApusConfiguration
import RaftActor
import StoreActor

/// The planted bugs of this layer. Each function changes nothing unless its bug is planted.
extension AutopilotWorld {
  /// Called for a process that has decided to wait.
  func plantAdmission(of process: SimulatedProcess, silent: [String]) throws {
    let machine = process.machine
    guard plant != nil, let id = machine.ticket?.id else { return }
    let peer = machines.first { $0.member != nil && !silent.contains($0.url) }
    if plant == .foundingOnSilence, peer == nil, oracle.committed.count > machines.count {
      let alone = InitialIdentities.Member(
        id: id, name: machine.name, peerURLs: [try EtcdURL(machine.url)])
      try found(InitialIdentities(clusterID: id, localID: id, members: [alone]), process)
    }
    if plant == .emptiedMemberKeepsID, let cluster = peer?.data?.cluster,
      let members = peer?.member?.membership.members,
      let former = members.first(where: { $0.name == machine.name })
    {
      try becomeMember(process, MemberFiles(id: former.id, cluster: cluster), told: members)
    }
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

  func planted(_ message: Message, at member: Machine.Member) -> Message? {
    var message = message
    switch (plant, message.kind) {
    case (.lateVotesDiscarded, .voteResponse):
      if now - member.stoodAt > 2 * options.electionTimeout { return nil }
    case (.operatorChoiceForgotten, .timeoutNow): message.context = []
    default: break
    }
    return message
  }

  func plantedChange(by member: Machine.Member) -> MembershipChange? {
    guard plant != nil, member.core.role == .leader, member.ticks % 10 == 0 else { return nil }
    let others = ClusterView(cluster: 0, member.membership).members.filter {
      $0.id != member.core.id
    }
    func silence(_ id: MemberID) -> UInt64 { now - (member.heardAt[id] ?? now) }
    switch plant {
    case .silentMemberRemoved:
      return others.first { !$0.isLearner && silence($0.id) > 3 * options.electionTimeout }
        .map { .remove($0, .abandoned) }
    case .everyLearnerPromoted:
      return others.first { $0.isLearner && $0.hasRun }.map { .promote($0) }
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
