// Single members: start, output, end, restart.

import ApusActors
import ApusBase
import ApusConfiguration
import Glibc

extension Supervisor {
  // MARK: Start

  /// Starts a member that does not run, and announces a failure.
  func spawn(_ member: ManagedMember) {
    journal?.note("is started", of: member.name)
    member.start(
      loop: loop, prepare: { try prepareStart(of: member) },
      onLine: { self.show($0, of: member, saysReady: $1) }, onExit: { self.didExit(member, $0) })
    if let pid = member.pid {
      network?.sessions[pid] = member.name
    } else {
      network?.close(member.name)
      let failure = "cannot be started: \(member.run.endReason)"
      announce(member.phase == .emptied ? emptiedAdvice(member) : failure, member, isBad: true)
    }
    processesDidChange()
  }

  private func prepareStart(of member: ManagedMember) throws -> ManagedMember.Launch? {
    guard try !isEmptied(member) else { return nil }
    let invocation = try invocation(member.arguments)
    let relayed = try network?.open(member.plan, of: cluster, arguments: invocation.arguments)
    return ManagedMember.Launch(
      command: try Tether.command(invocation.program, relayed ?? invocation.arguments),
      environment: invocation.environment, webUI: invocation.webUI,
      probeTarget: ProbeTarget(directPlan(of: member), in: cluster))
  }

  func invocation(_ arguments: [String]) throws(SystemCallError) -> MemberInvocation {
    var (arguments, environment) = (arguments, options.environment)
    if try FileSystem.exists(cluster.rehearsalPath) {
      arguments.removeAll { $0.hasPrefix("--backup-") }
      environment.removeAll { $0.hasPrefix("ETCD_BACKUP_") }
    }
    return MemberInvocation(
      program: options.program, arguments: arguments,
      environment: MemberEnvironment.entries(from: environment, arguments: arguments))
  }

  func didBecomeReady(_ member: ManagedMember) {
    guard member.becomeReady() else { return }
    recordFirstData()
    if isFollowing, let pid = member.pid {
      announce("serves clients (pid \(pid))", member)
    } else if !console.isTerminal {
      console.print(
        "  \(member.name) is ready after \(Clock.wait(Instant.now - member.run.startedAt))")
    }
    showProgress()
    pollRoles()
    stateDidChange()
  }

  // MARK: Output

  private func show(_ line: String, of member: ManagedMember, saysReady: Bool) {
    if saysReady { didBecomeReady(member) }
    if isFollowing && !endIsRequested,
      let text = formatter.line(
        line, of: member.number, receivedAt: Clock.timeOfDay(),
        isStarting: member.phase == .starting)
    {
      console.print(text)
    }
    if line.contains("elected leader") || line.contains("became leader") { pollRoles() }
  }

  func announce(_ text: String, _ member: ManagedMember, isBad: Bool = false) {
    console.print(formatter.event(text, of: member.number, at: Clock.timeOfDay(), isBad: isBad))
  }

  /// Announces what is about to be done to a member, and notes it in the journal.
  func announceAction(_ text: String, _ member: ManagedMember, isFault: Bool = true) {
    journal?.note(text, of: member.name, isFault: isFault)
    announce(text, member)
  }

  /// Announces bad news together with the log lines that may explain it.
  ///
  /// - Parameter exit: nil for a member that runs.
  func announceWithLog(_ text: String, _ member: ManagedMember, exit: ChildProcess.Exit?) {
    let lines = member.run.excerpt.lines(for: exit ?? .status(0), wasServing: member.run.hasServed)
    announce(
      text + (lines.isEmpty ? "; it printed nothing" : "; its last log lines:"), member, isBad: true
    )
    console.print(lines: lines.map { formatter.quote($0, of: member.number) })
  }

  // MARK: End

  private func didExit(_ member: ManagedMember, _ exit: ChildProcess.Exit) {
    network?.close(member.name)
    recordFirstData()
    if case .exited = member.phase {
      let uptime = Clock.uptime(seconds: member.run.seconds)
      let reason =
        member.run.hasServed ? "exited by itself after \(uptime)" : "exited before it was ready"
      journal?.note("\(reason): \(exitText(exit))", of: member.name, isFault: true)
      announceWithLog("\(reason): \(exitText(exit))", member, exit: exit)
      if !endIsRequested { planRestart(member, exit) }
    }
    processesDidChange()
  }

  private func planRestart(_ member: ManagedMember, _ exit: ChildProcess.Exit) {
    guard let delay = member.planner.delay(after: exit, ranSeconds: member.run.seconds) else {
      if isFollowing {
        announce(
          "stays down; start it with: launcher restart \(member.name)\(configOption)", member)
      }
      return
    }
    announce("restarts in \(delay) s", member)
    member.restart(after: .seconds(delay), loop: loop) {
      if !self.endIsRequested, !member.phase.isAlive { self.spawn(member) }
    }
  }

  /// ` --config FILE`, unless the file is the one that other commands use by themselves.
  var configOption: String {
    cluster.path == ClusterOption.defaultPath ? "" : " --config \(cluster.path)"
  }

  /// Asks a member to end: SIGTERM, and SIGKILL after ten seconds. Returns when it has ended.
  ///
  /// - Returns: what happened, for the user.
  func stop(_ member: ManagedMember) async -> String {
    let began = Instant.now
    if isHurried { member.kill() } else { member.stop() }
    if await waitForExit(of: member, atMost: Self.stopTime) {
      let how = isHurried ? "killed" : "stopped"
      return "\(member.name) \(how) after \(Clock.wait(Instant.now - began))"
    }
    member.kill()
    return await waitForExit(of: member, atMost: Self.killTime)
      ? "\(member.name) did not stop within \(Self.stopTime.components.seconds) s and was killed"
      : "\(member.name) cannot be killed, because it is blocked in the kernel"
  }

  @discardableResult
  func waitForExit(of member: ManagedMember, atMost time: Duration) async -> Bool {
    let run = member.starts
    return await wait(atMost: time) { !member.phase.isAlive || member.starts != run }
  }

  // MARK: State

  private func processesDidChange() {
    let alive = members.compactMap { member in
      member.run.identity.map {
        ProcessRecord.Member(name: member.name, pid: $0.pid, startTicks: $0.startTicks)
      }
    }
    // Only a later launcher needs the file, and it looks at the ports too.
    try? WholeFile.replace(
      cluster.processesPath, with: ProcessRecord(members: alive).jsonFile, syncs: false)
    showProgress()
    stateDidChange()
  }

  func report() -> ClusterReport {
    let reports = members.map { member in
      MemberReport(
        name: member.name, pid: member.pid,
        state: member.waitsToRestart ? "waits to restart" : member.state.text, role: member.role,
        uptimeSeconds: member.phase.isAlive ? member.run.seconds : nil,
        restarts: max(0, member.starts - 1), clientURL: member.plan.clientURL.description,
        peerURL: member.plan.peerURL.description, dataPath: member.dataPath,
        term: member.run.figures?.term, hasClients: network?.hasClients(member.name))
    }
    var report = ClusterReport(
      launcherPID: getpid(), members: reports, faults: network?.faults.map(\.description))
    report.leaseSeconds = members.compactMap(\.run.figures?.leaseSeconds).max() ?? 0
    return report
  }

  /// The address of the web UI at a member that runs.
  var webUI: String? { members.filter { $0.phase == .running }.compactMap(\.run.webUI).first }
}
