import ApusConfiguration

extension Supervisor {
  /// The member with the addresses at which the launcher reaches it, whatever the faults.
  func directPlan(of member: ManagedMember) -> MemberPlan {
    network?.direct(member.plan) ?? member.plan
  }

  /// The members whose link to this one is cut.
  func unreachable(from member: ManagedMember) -> [ManagedMember] {
    guard let faults = network?.faults else { return [] }
    return members.filter {
      faults.delay(from: .member(member.name), to: $0.name) == nil
    }
  }

  /// Whether cuts keep a member from a majority. For a moment, it may still claim to lead.
  func isCutOff(_ member: ManagedMember) -> Bool {
    let lost = unreachable(from: member)
    return !lost.isEmpty && !hasQuorum(without: lost)
  }
}
