import ApusActors
import ApusBase
import ApusConfiguration
import Glibc

/// One member of the launcher's cluster, and its process. Loop thread only.
final class ManagedMember {
  private static let readyText = "ready to serve client requests"
  /// The end of both "became candidate at term" and "became pre-candidate at term".
  private static let campaignText = "candidate at term"

  /// Its number in the ``LogFormatter``, which gives it its colour.
  let number: Int
  let dataPath: String
  let joins: Bool
  private(set) var plan: MemberPlan
  private(set) var arguments: [String]
  /// The ports of a member that was added to the running cluster.
  var claims: [PortClaim] = []
  /// It has never had data.
  var isNew: Bool
  /// It is out of the cluster, and its data is about to be moved aside.
  var isLeaving = false
  /// Unlike the role, this is remembered while the member is down.
  var isLearner = false
  var planner: RestartPlanner

  private(set) var phase = MemberPhase.notStarted
  /// Also tells one process of the member from the next.
  private(set) var starts = 0
  /// The present process, or else the last one.
  private(set) var run = Run()
  private var child: ChildProcess?
  private var log: MemberLog
  private var restartTimer: LoopTimer?

  /// How to start one process, and where to reach it.
  struct Launch {
    let command: [String]
    let environment: [String]
    let webUI: String?
    let probeTarget: ProbeTarget
  }

  /// What is known of one process.
  struct Run {
    let startedAt = Instant.now
    var identity: ProcessIdentity?
    var webUI: String?
    var probeTarget: ProbeTarget?
    var hasServed = false
    /// It has begun an election, so it has loaded its data.
    var hasCampaigned = false
    /// Its answer to the last probe.
    var figures: ProbedFigures?
    /// Why it has exited by itself, or could not be started.
    var endReason = ""
    var excerpt = LogExcerpt()
    fileprivate var output = LineSplitter()
    fileprivate var errors = LineSplitter()

    var seconds: Int { Int((Instant.now - startedAt).components.seconds) }
  }

  /// - Parameters:
  ///   - isNew: it may start without data.
  ///   - joining: the initial cluster of a member that joins a running one.
  init(
    _ plan: MemberPlan, of cluster: ClusterFile, number: Int, log: consuming MemberLog, isNew: Bool,
    joining: String?
  ) {
    (self.plan, self.number, self.isNew) = (plan, number, isNew)
    joins = joining != nil
    arguments = cluster.arguments(for: plan, joining: joining)
    dataPath = cluster.dataPath(of: plan)
    self.log = log
    planner = RestartPlanner(policy: cluster.restart)
  }

  var name: String { plan.name }
  var pid: Int32? { child?.pid }
  var role: MemberRole { run.figures?.role ?? .unknown }
  var waitsToRestart: Bool { restartTimer != nil }
  /// Whether it can answer a probe.
  var isAwake: Bool { phase == .running || phase == .starting }

  var hasFailedToStart: Bool {
    if case .exited = phase { !run.hasServed } else { phase == .failed }
  }

  /// Like ``phase``, but it also notices a SIGSTOP or SIGCONT that somebody else has sent.
  var state: MemberPhase {
    guard let status = pid.flatMap({ ProcessStatus(of: $0) }) else { return phase }
    if status.state == "T" { return .paused }
    return phase == .paused ? .running : phase
  }

  /// Takes the settings for the next start from an edited file.
  func adopt(_ plan: MemberPlan, of cluster: ClusterFile) {
    // The cluster ID is derived from the initial cluster, so later members must not change it.
    func isInitial(_ argument: String) -> Bool {
      argument.hasPrefix("--initial-cluster=") || argument.hasPrefix("--initial-cluster-state=")
    }
    arguments = cluster.arguments(for: plan).filter { !isInitial($0) } + arguments.filter(isInitial)
    self.plan = plan
  }

  // MARK: Start

  /// Starts a process. If that fails, the phase says why.
  ///
  /// - Parameters:
  ///   - prepare: returns nil if the member has lost its data.
  ///   - onLine: gets each line of the output, and whether it says that the member is ready.
  func start(
    loop: EventLoop, prepare: () throws -> Launch?,
    onLine: @escaping (String, _ saysReady: Bool) -> Void,
    onExit: @escaping (ChildProcess.Exit) -> Void
  ) {
    precondition(!phase.isAlive, "a member has one process")
    cancelRestart()
    (starts, run) = (starts + 1, Run())
    do {
      guard let launch = try prepare() else { return phase = .emptied }
      (run.webUI, run.probeTarget) = (launch.webUI, launch.probeTarget)
      let child = try ChildProcess.spawn(
        path: launch.command[0], arguments: Array(launch.command.dropFirst()),
        environment: launch.environment, loop: loop,
        onOutput: { [self, number = starts] kind, bytes in
          log.append(bytes)
          guard starts == number else { return }
          read(kind == .standardOutput ? run.output.split(bytes) : run.errors.split(bytes), onLine)
        },
        onExit: { [self] exit in
          read([run.output.finish(), run.errors.finish()].compactMap(\.self), onLine)
          didExit(exit)
          onExit(exit)
        })
      (self.child, run.identity, phase) = (child, ProcessTable.identity(of: child.pid), .starting)
    } catch {
      (phase, run.endReason) = (.failed, "\(error)")
    }
  }

  private func read(_ lines: [String], _ onLine: (String, Bool) -> Void) {
    for line in lines {
      run.excerpt.append(line)
      if phase == .starting, line.contains(Self.campaignText) { run.hasCampaigned = true }
      onLine(line, phase == .starting && line.contains(Self.readyText))
    }
  }

  /// Returns false unless the member was starting.
  func becomeReady() -> Bool {
    guard phase == .starting else { return false }
    (phase, run.hasServed) = (.running, true)
    return true
  }

  /// - Parameter figures: nil if the member did not answer.
  func didProbe(_ figures: ProbedFigures?) {
    guard phase == .running || phase == .starting && figures != nil else { return }
    run.figures = figures
    if role != .unknown, role != .leaderless { isLearner = role == .learner }
  }

  // MARK: Faults and the end

  /// Sends SIGTERM.
  func stop() {
    guard let child else { return }
    phase = .stopping
    child.signal(SIGTERM)
    // A paused process only acts on SIGTERM when it goes on.
    child.signal(SIGCONT)
  }

  /// Sends SIGKILL to the member and what it has started.
  func kill() {
    guard let child else { return }
    phase = .killing
    child.signal(SIGKILL, wholeGroup: true)
  }

  func pause() {
    guard isAwake, child?.signal(SIGSTOP) == true else { return }
    (phase, run.figures) = (.paused, nil)
  }

  /// Also resumes a member that somebody else has paused.
  func resume() {
    child?.signal(SIGCONT)
    if phase == .paused { phase = run.hasServed ? .running : .starting }
  }

  /// Runs an action after which the process exits by itself, which then counts as a stop.
  func expectExit(after action: () async throws(ControlError) -> Void) async throws(ControlError) {
    let before = phase
    if before.isAlive { phase = .stopping }
    do { try await action() } catch {
      if phase == .stopping { phase = before }
      throw error
    }
  }

  private func didExit(_ exit: ChildProcess.Exit) {
    (child, run.identity, run.figures, phase) = (nil, nil, nil, phase.ended(exit))
    if case .exited = phase {
      run.endReason = run.excerpt.reason(for: exit, wasServing: run.hasServed)
    }
  }

  func restart(after delay: Duration, loop: EventLoop, by start: @escaping () -> Void) {
    restartTimer = LoopTimer(loop: loop, onFire: start)
    restartTimer?.schedule(after: delay)
  }

  func cancelRestart() { restartTimer.take()?.cancel() }
}

extension ManagedMember: Hashable {
  static func == (left: ManagedMember, right: ManagedMember) -> Bool { left === right }

  func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}

extension [ManagedMember] {
  func names(separator: String = ", ") -> String { map(\.name).joined(separator: separator) }
}
