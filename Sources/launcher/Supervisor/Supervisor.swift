// The actor that runs a cluster: starts the members, watches them, stops them.

import ApusActors
import ApusBase
import ApusConfiguration
import Glibc

/// Everything that `launcher start` was told.
struct SupervisorOptions: Sendable {
  let cluster: ClusterFile
  /// The member program.
  let program: String
  /// `KEY=value`, as this process got it.
  let environment: [String]
  let logStyle: LogStyle
  /// The members stay in view above the log.
  let showsTable: Bool
  /// How long to wait for the members to serve before following them anyway.
  let startSeconds: Int
}

/// Owns the members' processes. Lives on an event loop; its methods are in several files:
/// this one has the course of things, the others members, roles and data.
actor Supervisor {
  static let stopTime: Duration = .seconds(10)
  static let killTime: Duration = .seconds(5)
  private static let rolePollTime: Duration = .seconds(2)
  private static let firstLeaderTime: Duration = .seconds(3)

  nonisolated let loop: EventLoop
  nonisolated var unownedExecutor: UnownedSerialExecutor { loop.asUnownedSerialExecutor() }

  let options: SupervisorOptions
  let console: SupervisorOutput
  let startedAt: Instant
  let roles = RolePoll()
  /// In the order of their coming.
  private(set) var members: [ManagedMember] = []
  /// It also knows the names of former members.
  private(set) var formatter: LogFormatter
  /// As the file says now.
  var cluster: ClusterFile
  /// Log lines are shown from the table on.
  private(set) var isFollowing = false
  private(set) var endIsRequested = false
  /// The second Ctrl-C: no more waiting.
  private(set) var isHurried = false
  /// The kinds of request that are under way.
  var turns: Set<Turn> = []
  /// Clients that asked for the end and are told about it.
  private var farewells: [ControlSession] = []
  private var waiters: [Waiter] = []
  private var lastWaiter: UInt64 = 0
  private var rolePoll: LoopTimer?
  private var signals: [SignalSource] = []
  /// Nil without `network: relayed`.
  private(set) var network: RelayedNetwork?
  private(set) var journal: Journal?
  var watch: MemberWatch?
  private var socket: ControlSocket?
  private var listener: Listener?

  private struct Waiter {
    let id: UInt64
    let condition: () -> Bool
    let continuation: CheckedContinuation<Bool, Never>
    let timer: LoopTimer?
  }

  init(_ options: SupervisorOptions, console: SupervisorOutput, loop: EventLoop) {
    self.options = options
    cluster = options.cluster
    self.console = console
    self.loop = loop
    startedAt = Instant.now
    formatter = LogFormatter(
      names: options.cluster.members.map(\.name), style: options.logStyle,
      palette: console.palette)
  }

  func member(named name: String) -> ManagedMember? { members.first { $0.name == name } }

  /// Adds a member to those that the launcher runs.
  ///
  /// - Parameter joining: the initial cluster of a member that joins a running one.
  @discardableResult
  func admit(_ plan: MemberPlan, of file: ClusterFile, isNew: Bool, joining: String? = nil)
    throws(SystemCallError) -> ManagedMember
  {
    let log = try MemberLog(path: file.logPath(of: plan.name))
    let member = ManagedMember(
      plan, of: file, number: formatter.number(of: plan.name), log: log, isNew: isNew,
      joining: joining)
    members.append(member)
    return member
  }

  func dismiss(_ member: ManagedMember) { members.removeAll { $0 == member } }

  func handle(signal number: Int32, with action: @escaping () -> Void) throws(SystemCallError) {
    signals.append(try SignalSource(number, loop: loop) { action() })
  }

  // MARK: Course

  /// Starts the cluster, follows it until it is asked to end, and stops it.
  ///
  /// - Returns: the exit code.
  func run() async -> Int32 {
    do {
      try open()
    } catch {
      printError("launcher: \(error)")
      return 1
    }
    console.print(
      "Starting \(count(members.count, "member")) of \(cluster.path),"
        + " data in \(cluster.dataDirectory)")
    for member in members where !endIsRequested { spawn(member) }
    scheduleCertificateRenewal()
    await waitUntilServing()
    if !endIsRequested && members.allSatisfy({ !$0.phase.isAlive && !$0.waitsToRestart }) {
      console.print("No member is running: the cluster could not be started.")
      close()
      return 1
    }
    if !endIsRequested { await showTable() }
    await wait { self.endIsRequested }
    let isClean = await stopAll()
    close()
    return isClean ? 0 : 1
  }

  private func open() throws(ControlError) {
    try maintainCertificates(of: cluster)
    if cluster.isRelayed { network = RelayedNetwork(loop: loop) }
    do throws(SystemCallError) {
      let kept = try ClusterIdentity.kept(cluster)
      for plan in cluster.members {
        let isNew = kept?.members.first { $0.name == plan.name }?.isNew ?? false
        try admit(plan, of: cluster, isNew: isNew)
      }
      journal = Journal(try MemberLog(path: cluster.journalPath))
      beginAnewWithoutData()
      recordFirstData()
      try rememberMembers()
    } catch {
      throw ControlError("\(error)")
    }
    let socket = try ControlSocket(path: cluster.socketPath)
    self.socket = socket
    listener = try ControlServer.listen(on: socket, loop: loop) { request, session in
      Task { await RequestAnswer(request: request, session: session).give(by: self) }
    }
    do {
      for number in endSignals() {
        try handle(signal: number) { self.didReceive(signal: number) }
      }
    } catch {
      throw ControlError("\(error)")
    }
  }

  private func close() {
    rolePoll?.cancel()
    listener?.close()
    for signal in signals { signal.close() }
    for session in farewells { session.send(.done) }
    if members.allSatisfy({ !$0.phase.isAlive }) { try? FileSystem.remove(cluster.processesPath) }
  }

  private func waitUntilServing() async {
    let timer = LoopTimer(loop: loop) { self.showProgress() }
    timer.schedule(after: .zero, every: .seconds(1))
    // A member whose log says nothing, for its level or its destination, is asked instead.
    let probe = LoopTimer(loop: loop) { self.pollRoles() }
    probe.schedule(after: .milliseconds(1500), every: .seconds(1))
    let allServe = await wait(atMost: .seconds(options.startSeconds)) {
      self.endIsRequested
        || self.members.allSatisfy { $0.phase != .starting && !$0.waitsToRestart }
    }
    timer.cancel()
    probe.cancel()
    console.showTransient("")
    if !allServe {
      for member in members where member.phase == .starting {
        announceWithLog("is not ready after \(options.startSeconds) s", member, exit: nil)
      }
    }
  }

  private func showTable() async {
    pollRoles()
    await wait(atMost: Self.firstLeaderTime) {
      if !self.knowsAllRoles { self.pollRoles() }
      return self.knowsAllRoles || self.endIsRequested
    }
    let wait = Clock.wait(Instant.now - startedAt)
    let table = report().startLines(console.palette, width: TerminalScreen.size?.columns)
    console.print(lines: [""] + table + [""] + clientCertificateAdvice)
    if let webUI { console.print("Web UI: \(webUI)") }
    console.print(
      console.palette.paint(
        "Up after \(wait). Ctrl-C stops the cluster. In another shell, try: launcher "
          + "status\(configOption)", .dim))
    console.print()
    isFollowing = true
    let timer = LoopTimer(loop: loop) { self.pollRoles() }
    timer.schedule(
      after: Self.rolePollTime,
      every: Self.rolePollTime)
    rolePoll = timer
    if options.showsTable && !endIsRequested { openView() }
  }

  /// `Waiting for m2, m3 (4 s)`, on terminals.
  func showProgress() {
    let late = members.filter { $0.phase == .starting }
    if late.isEmpty || isFollowing || endIsRequested { return }
    let names = late.map { console.palette.name($0.name, of: $0.number) }
    let seconds = (Instant.now - startedAt).components.seconds
    console.showTransient("Waiting for \(names.joined(separator: ", ")) (\(seconds) s)")
  }

  // MARK: End

  private func didReceive(signal number: Int32) {
    if endIsRequested {
      guard !isHurried else { return }
      isHurried = true
      console.print("Killing the remaining members.")
      for member in members { member.kill() }
    } else {
      requestEnd(number == SIGINT ? "Ctrl-C" : signalName(number))
    }
  }

  func requestEnd(_ cause: String, telling session: ControlSession? = nil) {
    if let session { farewells.append(session) }
    journal?.note("\(cause): stopping the members")
    endIsRequested = true
    closeView()
    console.showTransient("")
    let hint = console.isTerminal ? " (press Ctrl-C again to kill them)" : ""
    console.print("")
    console.print("\(cause): stopping the members gracefully\(hint)")
    stateDidChange()
  }

  /// Followers first, so that no election disturbs the order; the leader last.
  ///
  /// - Returns: false if a process is left.
  private func stopAll() async -> Bool {
    let order = members.filter { $0 != roles.leader } + members.filter { $0 == roles.leader }
    for member in order { member.cancelRestart() }
    for member in order where member.phase.isAlive {
      let text = await stop(member)
      console.print("  " + text)
      for session in farewells { session.send(.note(text)) }
    }
    let isClean = members.allSatisfy { !$0.phase.isAlive }
    console.print(isClean ? "All members have stopped." : "Some members could not be stopped.")
    return isClean
  }

  // MARK: Waiting

  /// Suspends until the condition holds. It is evaluated after each change of a member.
  ///
  /// - Parameter atMost: nil waits for ever.
  /// - Returns: false if the time ended first.
  @discardableResult
  func wait(
    atMost: Duration? = nil, until condition: @escaping () -> Bool
  ) async -> Bool {
    if condition() { return true }
    lastWaiter += 1
    let id = lastWaiter
    var timer: LoopTimer?
    if let atMost {
      timer = LoopTimer(loop: loop) { self.resume(id, false) }
      timer?.schedule(after: atMost)
    }
    return await withCheckedContinuation { continuation in
      waiters.append(
        Waiter(id: id, condition: condition, continuation: continuation, timer: timer))
    }
  }

  func stateDidChange() {
    for waiter in waiters where waiter.condition() { resume(waiter.id, true) }
  }

  private func resume(_ id: UInt64, _ outcome: Bool) {
    guard let index = waiters.firstIndex(where: { $0.id == id }) else { return }
    let waiter = waiters.remove(at: index)
    waiter.timer?.cancel()
    waiter.continuation.resume(returning: outcome)
  }
}

/// `1 member`, `3 members`.
func count(_ number: Int, _ noun: String) -> String {
  number == 1 ? "1 \(noun)" : "\(NumberText.grouped(number)) \(noun)s"
}
