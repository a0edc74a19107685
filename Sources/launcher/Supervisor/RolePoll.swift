import ApusActors

/// Asks the members for their roles, a round at a time, and knows who leads. Loop thread only.
final class RolePoll {
  private(set) var leader: ManagedMember?
  private var leaderlessRounds = 0
  private var answersDue = 0

  var isUnderWay: Bool { answersDue > 0 }

  /// Does nothing while a round is under way.
  func ask(
    _ members: [ManagedMember], loop: EventLoop, onAnswer: @escaping (ManagedMember) -> Void,
    onEnd: @escaping () -> Void
  ) {
    guard !isUnderWay else { return }
    let targets = members.filter(\.isAwake).compactMap { member in
      member.run.probeTarget.map { (member, $0, member.starts) }
    }
    answersDue = targets.count
    for (member, target, run) in targets {
      MetricsProbe.ask(target, loop: loop) { [self] figures in
        if member.starts == run {
          member.didProbe(figures)
          onAnswer(member)
        }
        answersDue -= 1
        if answersDue == 0 { onEnd() }
      }
    }
  }

  /// Takes the members that claim to lead at the end of a round.
  func settle(among claimants: [ManagedMember]) {
    // Of two, the one that has just been seen to change is right.
    if let found = claimants.first(where: { $0 != leader }) ?? claimants.first {
      (leader, leaderlessRounds) = (found, 0)
    } else if leader != nil {
      leaderlessRounds += 1
      if leaderlessRounds == 2 { leader = nil }
    }
  }
}
