import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusConfiguration
import ApusDataDirectory
import ApusIntegrity
import ApusObservability
import RaftActor
import StoreActor

/// Starts and ends processes, as `MemberStart` and `DamageStandby` do.
extension AutopilotWorld {
  /// The start by an operator or a supervisor.
  func start(_ machine: Machine, after time: UInt64) {
    after(time) { [self] in
      guard machine.process == nil, !machine.isSwitchedOff else { return }
      let process = try launch(on: machine)
      guard machine.hasForceFlag, let data = machine.data else { return try start(process) }
      process.run { [copy = data.copy, mark = data.forceMark] in
        try await ForceFlag.isLeftOver(process.configuration, on: copy, mark: mark, process)
      } then: { [self] isLeftOver in
        process.configuration.forceNewCluster = try !isLeftOver.get()
        try start(process)
      }
    }
  }

  /// The process restarts itself. In manual mode, it exits instead of giving up its ID.
  func rejoin(_ machine: Machine, _ cause: RejoinCause?) {
    if let cause, !machine.flags.isAutomatic { return exit(machine, cause.reason) }
    note(machine, "restarts: \(cause?.reason ?? "its files have changed")")
    machine.stop()
    after(delay(100_000), in: machine) { [self] in try start(launch(on: machine), observed: cause) }
  }

  func exit(_ machine: Machine, _ reason: String) {
    note(machine, "exits: \(reason)")
    machine.stop()
    start(machine, after: 2 * World.second)
  }

  /// A running member takes itself out of service.
  func stop(_ machine: Machine, for damage: Damage) throws {
    if damage.kind == .history || damage.kind == .store {
      try require(oracle.mayHaveForked, .logMatching, "\(machine.name) sees two histories")
    }
    try standBy(
      machine, plant == .outvotedMemberRepaired ? Damage(kind: .store, reason: "") : damage)
  }

  private func standBy(_ machine: Machine, _ damage: Damage) throws {
    note(machine, "stands by: its \(damage.summary)")
    let process = try launch(on: machine)
    let repair = StandbyRepair(
      damage, process.configuration, disk: SimulatedStandbyDisk(process),
      metrics: machine.metrics.damage, runtime: process)
    process.run {
      try await repair.run()
    } then: { [self] outcome in
      switch try outcome.get() {
      case .restart: rejoin(machine, nil)
      case .rejoin(let reason): rejoin(machine, RejoinCause(reason, isDamage: true))
      case .exit: exit(machine, damage.reason)
      }
    }
  }

  private func launch(on machine: Machine) throws -> SimulatedProcess {
    machine.stop()
    let process = try SimulatedProcess(on: machine, in: self)
    machine.process = process
    return process
  }

  private func start(_ process: SimulatedProcess, observed: RejoinCause? = nil) throws {
    let machine = process.machine
    if let data = machine.data, data.isStoreDamaged, !data.isStoreMissing, data.wal == .intact {
      return try standBy(machine, Damage(kind: .store, reason: ""))
    }
    let host = SimulatedBootstrapHost(world: self, machine: machine)
    let start = StartPlanner(process.configuration, process.settings, disk: host, runtime: process)
    process.run {
      try await start.run(observed: observed, display: host)
    } then: { [self] plan in
      switch plan {
      case .success(nil): rejoin(machine, nil)
      case .success(.restart): try resume(process)
      case .success(.found(let founders)): try found(founders, process)
      case .success(.join(let cluster)):
        try becomeMember(
          process, MemberFiles(id: cluster.local, cluster: cluster.id), told: cluster.members)
      case .failure(let damage as Damage): try standBy(machine, damage)
      case .failure(is SimulatedBootstrapHost.Killed): restart(machine)
      case .failure(is StartPlanner.Removed):
        try require(
          oracle.mayHaveForked || oracle.barredNames.contains(machine.name), .operatorIntent,
          "\(machine.name) ends, although no operator has removed it")
        exit(machine, "it was removed by hand")
      case .failure(let violation as Violation): throw violation
      case .failure(let error): exit(machine, "\(error)")
      }
    }
  }

  private func resume(_ process: SimulatedProcess) throws {
    let machine = process.machine
    guard var data = machine.data else { return }
    if process.configuration.forceNewCluster {
      guard
        let forced = try? ForcedCluster(
          member: data.id, name: machine.name, advertised: [machine.url],
          membership: data.stored.membership, applied: data.stored.lineage.index,
          hardState: data.hardState, base: SnapshotMetadata(), entries: data.entries)
      else { return machine.stop() }
      note(machine, "forces a new cluster")
      try oracle.givesUp(data.readable, on: machine, for: [forced.kept + forced.appended])
      (data.hardState, data.entries) = (forced.hardState, forced.kept + forced.appended)
    }
    try startMember(process, data)
  }

  func found(_ founders: InitialIdentities, _ process: SimulatedProcess) throws {
    var data = MemberFiles(id: founders.localID, cluster: founders.clusterID)
    data.entries = founders.entries
    data.hardState = HardState(term: Term.founding, commit: LogIndex(data.entries.count))
    try becomeMember(process, data, told: [])
  }

  func becomeMember(_ process: SimulatedProcess, _ data: MemberFiles, told: [MemberRecord]) throws {
    note(process.machine, "\(told.isEmpty ? "founds" : "joins") \(data.cluster.hex)")
    // The directory may have been filled while the process asked for the members' versions.
    guard process.machine.data == nil else { return exit(process.machine, "data was put back") }
    try oracle.starts(data.cluster, among: machines)
    process.kill()
    try startMember(process, data, told: told)
  }
}
