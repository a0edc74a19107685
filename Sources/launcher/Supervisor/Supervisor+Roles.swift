// Who leads.

import ApusActors
import ApusConfiguration

extension Supervisor {
  var knowsAllRoles: Bool {
    roles.leader != nil && !members.contains { $0.phase == .running && $0.role == .unknown }
  }

  var voters: [ManagedMember] { members.filter { !$0.isLearner } }

  /// The voters that are down, paused or stopping.
  var absentVoters: [ManagedMember] { voters.filter { ![.running, .starting].contains($0.state) } }

  func hasQuorum(without absent: [ManagedMember]) -> Bool {
    voters.filter { !absent.contains($0) }.count > voters.count / 2
  }

  /// Asks every member for its role, unless a round is under way; tells the user of a new leader.
  func pollRoles() {
    guard !endIsRequested else { return }
    roles.ask(members, loop: loop) { member in
      // A member that knows a leader serves, whatever its log says.
      if ![.unknown, .leaderless].contains(member.role) { self.didBecomeReady(member) }
    } onEnd: {
      self.didFinishPoll()
    }
  }

  private func didFinishPoll() {
    recordFirstData()
    let before = roles.leader
    roles.settle(among: members.filter { $0.role == .leader && !isCutOff($0) })
    if isFollowing, roles.leader != before {
      if let leader = roles.leader {
        announce("is now the leader" + (before.map { " (previously \($0.name))" } ?? ""), leader)
      } else {
        console.print(formatter.clusterEvent("the cluster has no leader", at: Clock.timeOfDay()))
      }
    }
    stateDidChange()
  }

  /// Knows the roles of now when it returns.
  func refreshRoles() async {
    await wait(atMost: .milliseconds(1500)) { !self.roles.isUnderWay }
    pollRoles()
    await wait(atMost: .milliseconds(1500)) { !self.roles.isUnderWay }
  }
}
