import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusDataDirectory
import ApusIntegrity
import RaftActor
import StoreActor

/// Drives the `Bootstrap` module, as `MemberProcess` and `Application` do.
extension AutopilotWorld {
  /// The start by an operator or a supervisor.
  func start(_ machine: Machine, after time: UInt64) {
    after(time) { [self] in
      guard !machine.isRunning else { return }
      try start(machine, isForced: machine.hasForceFlag && forceFlagApplies(machine))
    }
  }

  /// The process restarts itself.
  func rejoin(_ machine: Machine, _ cause: RejoinCause?) {
    note(machine, "restarts: \(cause?.reason ?? "its files have changed")")
    machine.stop()
    after(delay(100_000), in: machine) { [self] in try start(machine, observed: cause) }
  }

  private func start(_ machine: Machine, isForced: Bool = false, observed: RejoinCause? = nil)
    throws
  {
    machine.run += 1
    if machine.data?.isStoreDamaged == true, machine.data?.wal == .intact { return repair(machine) }
    do {
      machine.applicant = try AutomaticStart(
        settings: machine.flags, observed: observed, isForced: isForced, mayRepair: true,
        host: SimulatedBootstrapHost(world: self, machine: machine), seed: random.next())
    } catch let error as StorageError {
      note(machine, "exits: \(error)")
      return start(machine, after: 2 * World.second)
    }
    guard machine.applicant == nil, var data = machine.data else {
      note(machine, "starts without usable data")
      return beginRound(machine, machine.flags)
    }
    if isForced {
      guard let forced = try force(data, on: machine) else { return }
      data = forced
      machine.data = forced
    }
    try startMember(machine, data)
  }

  // MARK: - Forced starts

  /// The peers do not respond, which is the harder case.
  private func forceFlagApplies(_ machine: Machine) -> Bool {
    guard let data = machine.data else { return true }
    return ForceFlag.Verdict(
      data.copy, wasUsed: data.hadForceFlag, address: machine.flags.address, peers: []) == .applies
  }

  /// Returns nil if the start is refused.
  private func force(_ data: MemberFiles, on machine: Machine) throws -> MemberFiles? {
    guard
      let forced = try? ForcedCluster(
        member: data.id, name: machine.name, advertised: [machine.url],
        membership: data.stored.membership, applied: data.stored.lineage.index,
        hardState: data.hardState, base: SnapshotMetadata(), entries: data.entries)
    else { return nil }
    note(machine, "forces a new cluster")
    var result = data
    (result.hardState, result.entries) = (forced.hardState, forced.kept + forced.appended)
    try oracle.givesUp(data.readable, on: machine, for: [result.entries])
    return result
  }

  // MARK: - Applicants

  private func beginRound(_ machine: Machine, _ flags: AutopilotSettings) {
    guard let urls = machine.applicant?.beginRound(now: instant),
      let request = machine.applicant?.report
    else { return }
    var (responses, pending) = ([String: Report](), urls.count)
    if urls.isEmpty { after(0, in: machine) { [self] in try endRound(machine, flags, [:]) } }
    for url in urls {
      ask(url, request, from: machine, timeout: flags.pollTimeout) { [self] response in
        responses[url] = response
        pending -= 1
        if pending == 0 { try endRound(machine, flags, responses) }
      }
    }
  }

  private func endRound(
    _ machine: Machine, _ flags: AutopilotSettings, _ responses: [String: Report]
  ) throws {
    guard var applicant = machine.applicant else { return }
    let before = applicant.obstacle
    let witnesses = neighbours(of: machine).filter { responses[$0.url]?.member != nil }
    machine.witnessedLogs = witnesses.compactMap { $0.data?.entries }
    defer { machine.witnessedLogs = [] }
    let step: AutomaticStart.Step
    do {
      step = try applicant.endRound(
        responses: responses, histories: .init(reports: witnesses.compactMap(history)), now: instant
      )
    } catch is SimulatedBootstrapHost.Killed { return restart(machine) }
    machine.applicant = applicant
    if applicant.report.applicant?.cluster != nil { machine.offeredID = machine.data?.id }
    switch planted(step, machine, responses) {
    case .wait(let obstacle):
      if obstacle != before { note(machine, "waits: \(obstacle)") }
      after(UInt64(flags.pollInterval.wholeNanoseconds), in: machine) { [self] in
        beginRound(machine, flags)
      }
    case .examineAgain: rejoin(machine, nil)
    case .admitted(let admission): try becomeMember(machine, admission)
    }
  }

  private func becomeMember(_ machine: Machine, _ admission: AutomaticStart.Admission) throws {
    let view = admission.view
    note(machine, "\(admission.isFounder ? "founds" : "joins") \(view.cluster.hex)")
    var data = MemberFiles(id: admission.id, cluster: view.cluster)
    if admission.isFounder {
      data.entries = try admission.founders().entries
      data.hardState = HardState(term: Term.founding, commit: LogIndex(data.entries.count))
    }
    try oracle.starts(data.cluster, among: machines)
    machine.stop()
    machine.data = data
    try startMember(machine, data)
    machine.member?.told = view.members.map(\.id)
  }
}
