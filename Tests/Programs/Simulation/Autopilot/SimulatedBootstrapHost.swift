import ApusAutopilot
import ApusBase
import ApusBootstrap
import ApusDataDirectory
import ApusIntegrity
import RaftActor

/// A machine's disk, as ``StartPlanner`` sees it. A world runs on one thread, so nothing is sent.
struct SimulatedBootstrapHost: BootstrapHost, @unchecked Sendable {
  /// The process was killed in the middle of a step.
  struct Killed: Error {}

  unowned let world: AutopilotWorld
  unowned let machine: Machine

  func examine() -> DirectoryState {
    guard let data = machine.data else { return .empty }
    guard data.wal == .intact else {
      if world.plant == .lateMountRemembered { save(Retirement(member: data.id, lostEntry: nil)) }
      return .incomplete(reason: "the WAL is \(data.wal)")
    }
    if data.isStoreMissing { return .incomplete(reason: "the store is missing") }
    return .whole(owner: data.id, data.hardState, lastIndex: LogIndex(data.entries.count))
  }

  var fingerprint: [String] { machine.data?.wal == .unmounted ? [] : ["mounted"] }

  func readCopy() -> DataCopy {
    world.plant == .removedOnOnesWord ? .unreadable : machine.data?.copy ?? .unreadable
  }

  var isContradicted: Bool { machine.data?.contradiction != nil }
  var ticket: Ticket? { machine.ticket }
  func save(_ ticket: Ticket) { machine.ticket = ticket }
  var retirement: Retirement? { machine.data?.retirement }
  func save(_ retirement: Retirement) { machine.data?.retirement = retirement }

  var hasAttemptsLeft: Bool { true }
  func hasSpace(forStoreOf bytes: Int64) -> Bool { !machine.isDiskFull }

  func deleteKeptFiles(heldBy witness: HistoryReport) throws {
    try machine.kept.removeAll { files, description in
      guard description?.isRedundant(beside: witness.lineage, of: witness.cluster) == true else {
        return false
      }
      try world.oracle.givesUp(files.readable, on: machine, for: machine.witnessedLogs)
      return true
    }
  }

  func setAside(_ copy: DataCopy, because cause: RejoinCause) throws {
    guard let data = machine.data else { return }
    world.note(machine, "sets its files aside: \(cause.reason)")
    try world.oracle.givesUp(data.committed, on: machine, for: machine.witnessedLogs)
    if world.killsRecovery {
      machine.kept.append((data, nil))
      machine.data?.wal = .movedAside
      throw Killed()
    }
    machine.kept.append((data, copy))
    machine.data = nil
    if world.killsRecovery { throw Killed() }
  }
}

extension SimulatedBootstrapHost: ApplicantDisplay {
  func open(for start: StartPlanner, because cause: RejoinCause?) {
    world.note(machine, "starts without usable data")
    machine.start = start
  }

  func show(_ obstacle: Obstacle?, silent: [String]) {
    machine.witnessedLogs = []
    guard let obstacle, let process = machine.process else { return }
    world.note(machine, "waits: \(obstacle)")
    if machine.applicant?.report.applicant?.cluster != nil { machine.offeredID = machine.data?.id }
    process.later { try world.plantAdmission(of: process, silent: silent) }
  }
}

extension DataCopy {
  static let unreadable = DataCopy(
    store: nil, storeOwner: nil, members: [], wal: nil, isWALWhole: false)
}
