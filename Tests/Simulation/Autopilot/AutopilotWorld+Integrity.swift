import ApusBase
import ApusDataDirectory
import ApusIntegrity
import RaftActor
import StoreActor

/// Drives the comparison of histories and the replacement of a store, as the `Integrity` module does.
extension AutopilotWorld {
  /// The members that this machine reaches now.
  func neighbours(of machine: Machine) -> [Machine] {
    machines.filter {
      $0 !== machine && $0.member != nil && $0.side == machine.side && $0.pausedUntil <= now
    }
  }

  func history(of machine: Machine) -> HistoryReport? {
    guard let member = machine.member, let data = machine.data else { return nil }
    return HistoryReport(
      owner: data.owner, leader: member.core.leader,
      lineage: member.history.own(applied: member.lineage), sizeBytes: 0)
  }

  func compareHistories(_ machine: Machine, _ member: Machine.Member) {
    for id in member.history.takeQuestions() {
      let report = neighbours(of: machine).first { $0.data?.id == id }.flatMap(history)
      after(delay(options.messageDelay), in: machine) { [self] in
        switch member.history.answered(id, report, applied: member.lineage) {
        case .passes(let messages): try step(messages, machine, member)
        case .conflict: try requireFork(machine)
        case .leftBehind: try standBy(machine)
        }
      }
    }
  }

  /// The member has found that its leader has another history.
  func standBy(_ machine: Machine) throws {
    try requireFork(machine)
    note(machine, "stands by")
    machine.stop()
    if plant == .outvotedMemberRepaired { repair(machine) }
  }

  private func requireFork(_ machine: Machine) throws {
    try require(oracle.mayHaveForked, .logMatching, "\(machine.name) sees two histories")
  }

  /// Tries a random donor every half second.
  func repair(_ machine: Machine) {
    after(World.second / 2, in: machine) { [self] in
      let donor = neighbours(of: machine).randomElement(using: &random)
      guard var data = machine.data, let wal = data.readableWAL, !machine.isDiskFull,
        let source = donor?.data, source.cluster == data.cluster,
        let plan = try? StoreReplacement.Plan(
          source.stored.lineage, donorTerm: source.hardState.term, wal: wal,
          replacing: plant == .outvotedMemberRepaired ? .unreadable : data.copy)
      else { return repair(machine) }
      if killsRecovery { return restart(machine) }
      note(machine, "replaces its store")
      // As in the WAL, a snapshot voids the later entries unless their term continues it.
      let (before, count) = (data.committed, Int(source.stored.lineage.index))
      let continues = data.entries.prefix(count).last?.term ?? 0 == source.stored.lineage.term
      data.entries = Array(
        source.entries.prefix(count) + (continues ? data.entries.dropFirst(count) : []))
      (data.hardState, data.stored, data.isStoreDamaged) = (plan.hardState, source.stored, false)
      try oracle.givesUp(before, on: machine, for: [data.entries])
      machine.data = data
      rejoin(machine, nil)
    }
  }
}
