import ApusBase

extension RequestAnswer {
  private static let pollTime: Duration = .milliseconds(100)

  /// Carries out `wait`.
  func waitUntilServing(_ supervisor: isolated Supervisor) async throws(ControlError) {
    let deadline = request.time.map { Instant.now + $0 } ?? .never
    await supervisor.refreshRoles()
    while !serves(supervisor) {
      if supervisor.endIsRequested { throw ControlError("the launcher is stopping the cluster") }
      let hasFailed = supervisor.members.contains {
        $0.hasFailedToStart && !$0.waitsToRestart
      }
      if Instant.now >= deadline || (request.isAll && hasFailed) {
        let report = supervisor.report()
        let states = report.members.map {
          "\($0.name): \($0.role == .unknown ? $0.state : $0.role.rawValue)"
        }
        throw ControlError(
          "the cluster is not ready (\((states + (report.faults ?? [])).joined(separator: "; "))); "
            + "see the members' logs")
      }
      supervisor.pollRoles()
      await supervisor.wait(atMost: Self.pollTime) { serves(supervisor) }
    }
  }

  /// A learner counts as serving, even if it refuses reads while it rejoins.
  private func serves(_ supervisor: isolated Supervisor) -> Bool {
    let awake = supervisor.members.filter {
      [.running, .starting].contains($0.state)
    }
    let leaders = awake.filter {
      $0.role == .leader && !supervisor.isCutOff($0)
    }
    guard leaders.count == 1 else { return false }
    let cut = (request.isAll ? awake : leaders).flatMap { supervisor.unreachable(from: $0) }
    let absent = supervisor.members.filter { !awake.contains($0) } + cut
    return (request.isAll ? absent.isEmpty : supervisor.hasQuorum(without: absent))
      && awake.allSatisfy {
        absent.contains($0) || ![.unknown, .leaderless].contains($0.role)
      }
  }
}
