import ApusActors
import ApusBase
import ApusConfiguration

/// What a member may be called beside its name. A member that has such a name is meant first.
enum MemberWord: String, CaseIterable, Sendable {
  /// Who leads when the request has its turn; an election is waited for.
  case leader
  /// One of them.
  case follower
  /// All that do not run.
  case down
}

extension RequestAnswer {
  private static let electionTime: Duration = .seconds(5)

  /// The members that a request names.
  func select(_ supervisor: isolated Supervisor) async throws(ControlError) -> [ManagedMember] {
    let mayBeEmpty = [.status, .stop, .wait, .heal].contains(request.verb)
    // Whom to add is nobody's name yet.
    if request.verb == .add { return [] }
    if request.members.isEmpty {
      if request.isAll || mayBeEmpty { return supervisor.members }
      throw ControlError("specify a member, or --all")
    }
    try checkRoles(supervisor)
    return try await members(called: request.members, supervisor)
  }

  func namesRole(_ supervisor: isolated Supervisor) -> Bool {
    request.members.contains {
      supervisor.member(named: $0) == nil
        && [.leader, .follower].contains(MemberWord(rawValue: $0))
    }
  }

  /// A member loses its role when it fails. A command that deals with failed members would then
  /// hit the healthy member that has the role now.
  private func checkRoles(_ supervisor: isolated Supervisor) throws(ControlError) {
    guard [.restart, .resume, .remove, .replace].contains(request.verb), namesRole(supervisor)
    else { return }
    let option = supervisor.configOption
    let concerned = request.verb == .resume ? supervisor.members : supervisor.voters
    let problems = concerned.compactMap { member -> String? in
      let (name, state) = (member.name, member.state)
      func problem(_ condition: String, _ remedy: ControlVerb) -> String {
        "\(name) is \(condition); to bring it back, run: launcher \(remedy.rawValue) \(name)"
          + option
      }
      if request.members.contains(name) { return nil }
      if !state.isAlive {
        return request.members.contains(MemberWord.down.rawValue) ? nil : problem("down", .restart)
      }
      if state == .paused { return problem("paused", .resume) }
      return supervisor.isCutOff(member) ? problem("cut off", .heal) : nil
    }
    if problems.isEmpty { return }
    throw ControlError(
      "a role would select a healthy member; give a name instead\n"
        + problems.joined(separator: "\n"))
  }

  func members(
    called names: [String], _ supervisor: isolated Supervisor
  ) async throws(ControlError) -> [ManagedMember] {
    var chosen: [ManagedMember] = []
    for name in names {
      for member in try await self.members(called: name, supervisor) where !chosen.contains(member)
      {
        chosen.append(member)
      }
    }
    return chosen
  }

  private func members(
    called name: String, _ supervisor: isolated Supervisor
  ) async throws(ControlError) -> [ManagedMember] {
    if let member = supervisor.member(named: name) { return [member] }
    switch MemberWord(rawValue: name) {
    case .leader: return [try await running(as: .leader, supervisor)]
    case .follower: return [try await running(as: .follower, supervisor)]
    case .down:
      let down = supervisor.members.filter { !$0.phase.isAlive }
      if down.isEmpty { throw ControlError("no member is down") }
      return down
    case nil:
      let names = supervisor.members.map { $0.name }
      let near =
        Spelling.nearest(to: name, among: names + MemberWord.allCases.map(\.rawValue))
        .map { ", did you mean \($0)?" } ?? ""
      throw ControlError(
        "no member is named \"\(name)\"\(near); the members are \(names.joined(separator: ", "))"
      )
    }
  }

  private func running(
    as role: MemberRole, _ supervisor: isolated Supervisor
  ) async throws(ControlError) -> ManagedMember {
    func found(_ supervisor: isolated Supervisor) -> ManagedMember? {
      supervisor.members.first {
        $0.role == role && $0.phase == .running
          && !supervisor.isCutOff($0)
      }
    }
    await supervisor.refreshRoles()
    await supervisor.wait(atMost: Self.electionTime) {
      if found(supervisor) == nil { supervisor.pollRoles() }
      return found(supervisor) != nil || supervisor.endIsRequested
    }
    guard let member = found(supervisor) else { throw ControlError("there is no \(role.rawValue)") }
    return member
  }
}
