/// A kind of request that waits for the others, because two at once could take two members out.
enum Turn: String {
  case restart
  case membershipChange = "membership change"
}

extension RequestAnswer {
  /// Nil for a request that acts at once.
  private var turn: Turn? {
    switch request.verb {
    case .restart: .restart
    case .add, .remove, .replace: .membershipChange
    case .status, .stop, .kill, .pause, .resume, .wait, .isolate, .partition, .delay, .heal: nil
    }
  }

  func takeTurn(_ supervisor: isolated Supervisor) async {
    guard let turn else { return }
    while let other = obstacle(supervisor) {
      session.send(.note("waiting for a \(other.rawValue) to finish"))
      await supervisor.wait { !supervisor.turns.contains(other) }
    }
    supervisor.turns.insert(turn)
  }

  func endTurn(_ supervisor: isolated Supervisor) {
    guard let turn else { return }
    supervisor.turns.remove(turn)
    supervisor.stateDidChange()
  }

  private func obstacle(_ supervisor: isolated Supervisor) -> Turn? {
    if supervisor.turns.contains(.restart) { return .restart }
    // A membership change may be waiting for the very members that this request starts.
    return onlyStartsMembers(supervisor) ? nil : supervisor.turns.first
  }

  private func onlyStartsMembers(_ supervisor: isolated Supervisor) -> Bool {
    guard request.verb == .restart, !request.members.isEmpty else { return false }
    return request.members.allSatisfy { name in
      guard let member = supervisor.member(named: name) else {
        return MemberWord(rawValue: name) == .down
      }
      return !member.phase.isAlive
    }
  }
}
