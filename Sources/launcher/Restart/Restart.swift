import ApusActors
import ApusBase
import ApusConfiguration

/// One request to bring members to the state of cluster.conf. It ends at the first failure.
///
/// A learner that has been down since the launcher started counts as a voter.
struct Restart {
  private let session: ControlSession
  private let edited: EditedFile
  /// The members that this request has started, each with the number of that start.
  private var started: [(member: ManagedMember, run: Int)] = []
  /// Those that have been reported as ready.
  private var ready: Set<ManagedMember> = []

  private static let serveSecondsMin = 30
  private static let pollTime: Duration = .milliseconds(200)
  private static let progressTime: Duration = .seconds(5)
  /// A member answers no probe before it has a quorum. If its log shows no election either, because
  /// of its level or destination, it counts as started after this time.
  private static let silentStartTime: Duration = .seconds(10)

  static func perform(
    _ chosen: [ManagedMember], for session: ControlSession, _ supervisor: isolated Supervisor
  ) async throws(ControlError) {
    var restart = Restart(session: session, edited: try EditedFile.read(for: supervisor))
    try restart.adoptFile(supervisor)
    try await restart.run(chosen, supervisor)
  }

  private init(session: ControlSession, edited: EditedFile) {
    self.session = session
    self.edited = edited
  }

  /// Applies the settings that belong to the launcher rather than to a member.
  private func adoptFile(_ supervisor: isolated Supervisor) throws(ControlError) {
    let file = edited.file
    try supervisor.maintainCertificates(of: file)
    supervisor.cluster = file
    let outdated = supervisor.members.filter {
      $0.planner.policy != file.restart
    }
    for member in outdated {
      member.planner = RestartPlanner(policy: file.restart)
    }
    if !outdated.isEmpty { note("restart changes to \"\(file.restart.rawValue)\" for all members") }
    // An add or a replace that is under way may be about to start that member.
    for plan in edited.unadded where !supervisor.turns.contains(.membershipChange) {
      note(
        "\(plan.name) is in \(file.path) but not in the cluster; to add it, run: launcher add "
          + "\(plan.name)\(supervisor.configOption)")
    }
  }

  private mutating func run(
    _ chosen: [ManagedMember], _ supervisor: isolated Supervisor
  ) async throws(ControlError) {
    let down = chosen.filter { !$0.phase.isAlive }
    let serving = chosen.filter { $0.state == .running }
    // Members that do not serve come first, because the quorum may need them afterwards.
    var remaining = chosen.filter { !down.contains($0) && !serving.contains($0) } + serving
    do throws(ControlError) {
      if !Preflight.holdsData(edited.file) { supervisor.beginAnewWithoutData() }
      for member in down { try start(member, supervisor) }
      try await waitUntilReady(supervisor)
      while let member = remaining.first {
        try await stop(member, supervisor)
        try start(member, supervisor)
        remaining.removeFirst()
        try await waitUntilReady(supervisor)
      }
    } catch {
      if remaining.isEmpty { throw error }
      throw ControlError("\(error)\nNot restarted: \(remaining.names())")
    }
    noteWhatIsLeft(supervisor)
  }

  private func noteWhatIsLeft(_ supervisor: isolated Supervisor) {
    for (member, _) in started where !ready.contains(member) {
      let lost = supervisor.unreachable(from: member)
      let reason =
        lost.isEmpty
        ? "not running: \(supervisor.absentVoters.names())"
        : "cut off from: \(lost.names())"
      note(
        "\(member.name) was started\(pid(member)) and waits for a quorum; "
          + reason)
    }
    let outdated = supervisor.members.filter { !edited.changes(of: $0).isEmpty }
    if outdated.isEmpty { return }
    note(
      "\(edited.file.path) has changes for other members; to apply them, run: launcher restart "
        + outdated.names(separator: " ") + supervisor.configOption)
  }

  // MARK: Stop and start

  private func stop(_ member: ManagedMember, _ supervisor: isolated Supervisor)
    async throws(ControlError)
  {
    guard member.phase.isAlive else { return }
    // While it runs, it still knows what it has acknowledged.
    if (try? supervisor.isEmptied(member)) == true {
      throw ControlError("\(member.name) \(supervisor.emptiedAdvice(member))")
    }
    try checkQuorum(without: member, supervisor)
    supervisor.announceAction("is being restarted on request", member)
    note(await supervisor.stop(member))
  }

  /// A short outage is the user's choice. It is refused if there is reason to doubt that the member
  /// will return, unless the cluster is so small that every restart interrupts it.
  private func checkQuorum(
    without member: ManagedMember, _ supervisor: isolated Supervisor
  ) throws(ControlError) {
    let absent = supervisor.voters.filter {
      $0.state != .running || supervisor.isCutOff($0)
    }
    guard supervisor.hasQuorum(without: absent), !supervisor.hasQuorum(without: absent + [member])
    else { return }
    let name = member.name
    let isDoubtful =
      !edited.changes(of: member).isEmpty
      || absent.contains { $0.hasFailedToStart }
    if isDoubtful, !absent.isEmpty {
      throw ControlError(
        "the cluster would have no quorum if \(name) failed to start; first run: launcher restart "
          + absent.names(separator: " ") + supervisor.configOption)
    }
    note("the cluster has no quorum while \(name) restarts")
  }

  private mutating func start(_ member: ManagedMember, _ supervisor: isolated Supervisor)
    throws(ControlError)
  {
    guard !supervisor.endIsRequested, !member.phase.isAlive,
      supervisor.members.contains(member), !member.isLeaving,
      let plan = edited.plans[member]
    else {
      throw ControlError(
        "\(member.name) was not restarted, because another request took precedence")
    }
    for change in edited.changes(of: member) {
      supervisor.announce(change.description, member)
      note("\(plan.name): \(change)")
    }
    member.adopt(plan, of: edited.file)
    supervisor.spawn(member)
    started.append((member, member.starts))
  }

  // MARK: Outcome

  /// Waits until every member started so far serves clients, has failed, or lacks only a quorum.
  private mutating func waitUntilReady(_ supervisor: isolated Supervisor) async throws(ControlError)
  {
    let seconds = max(Self.serveSecondsMin, supervisor.options.startSeconds)
    let began = Instant.now
    var nextProgress = Self.progressTime
    // A failure is kept, because `restart: always` may start the member again meanwhile.
    var failures: [ManagedMember: String] = [:]
    while true {
      if supervisor.endIsRequested { throw ControlError("the launcher is stopping the cluster") }
      let waited = Instant.now - began
      var late: [ManagedMember] = []
      for (member, run) in started where failures[member] == nil {
        let name = member.name
        if let failure = failure(of: member, run: run, supervisor) {
          failures[member] = "\(name) \(failure)"
        } else if member.phase == .running {
          if ready.insert(member).inserted {
            note("\(name) serves clients\(pid(member))")
          }
        } else if lacksOnlyQuorum(member, supervisor) {
          continue
        } else if waited < .seconds(seconds) {
          late.append(member)
        } else {
          failures[member] =
            "\(name) is not ready after \(seconds) s\(logAdvice(member, supervisor))"
        }
      }
      if late.isEmpty { break }
      if waited >= nextProgress {
        nextProgress = waited + Self.progressTime
        note("waiting for \(late.names()) (\(waited.components.seconds) s)")
      }
      supervisor.pollRoles()
      await supervisor.wait(atMost: Self.pollTime) { [late] in
        late.contains { $0.phase != .starting }
      }
    }
    if failures.isEmpty { return }
    throw ControlError(started.compactMap { failures[$0.member] }.joined(separator: "\n"))
  }

  private func lacksOnlyQuorum(_ member: ManagedMember, _ supervisor: isolated Supervisor) -> Bool {
    let absent = supervisor.absentVoters + supervisor.unreachable(from: member)
    guard !supervisor.hasQuorum(without: absent) else { return false }
    return member.run.hasCampaigned
      || Instant.now - member.run.startedAt >= Self.silentStartTime
  }

  /// Nil while that start's process is starting or serving.
  private func failure(of member: ManagedMember, run: Int, _ supervisor: isolated Supervisor)
    -> String?
  {
    let advice = logAdvice(member, supervisor)
    guard member.starts == run else { return "has exited\(advice)" }
    let phase = member.phase
    switch phase {
    case .starting, .running: return nil
    case .emptied: return supervisor.emptiedAdvice(member)
    case .failed: return "cannot be started: \(member.run.endReason)"
    case .exited(let exit):
      return "has exited with \(exitText(exit)): \(member.run.endReason)\(advice)"
    case .notStarted, .paused, .stopping, .killing, .stopped, .killed:
      return "is \(phase.text), because another request took precedence"
    }
  }

  private func logAdvice(_ member: ManagedMember, _ supervisor: isolated Supervisor) -> String {
    "; see: launcher logs \(member.name)\(supervisor.configOption)"
  }

  private func pid(_ member: ManagedMember) -> String {
    member.pid.map { " (pid \($0))" } ?? ""
  }

  private func note(_ text: String) { session.send(.note(text)) }
}
