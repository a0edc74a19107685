import ApusBase

/// What happens to real disks and real flags. A run has none, one or two of them.
enum Hazard: CaseIterable {
  case lateMount, olderCopy, forcedStart, damage, fullDisk, killedRecovery

  /// Whether it can give two members different committed entries.
  var forks: Bool { self == .olderCopy || self == .forcedStart }
}

extension AutopilotWorld {
  /// Events in 1,000 seconds.
  private static let hazardRate = 80

  func drawHazards() -> [Hazard] {
    switch plant {
    case .outvotedMemberRepaired: [.olderCopy]
    case .removedOnOnesWord: [.forcedStart]
    case .lateMountRemembered: [.lateMount]
    case .some: []
    case nil: Array(Hazard.allCases.shuffled(using: &random).prefix([0, 1, 2, 2][draw(0...3)]))
    }
  }

  var killsRecovery: Bool { hazards.contains(.killedRecovery) && chance(1, of: 3) }

  func injectHazards() {
    for hazard in hazards where strikes(Self.hazardRate) {
      let count = hazard == .forcedStart ? 1 : draw(1...machines.count)
      if hazard.forks { oracle.mayHaveForked = true }
      for machine in machines.shuffled(using: &random).prefix(count) {
        note(machine, "meets \(hazard)")
        inject(hazard, into: machine)
      }
    }
    if hazards.contains(.olderCopy), strikes(Self.hazardRate) {
      for machine in machines { machine.diskImage = machine.usableData }
    }
  }

  private func inject(_ hazard: Hazard, into machine: Machine) {
    switch hazard {
    case .lateMount:
      guard machine.data?.wal == .intact else { return }
      machine.data?.wal = .unmounted
      after(delay(40_000_000)) {
        if machine.data?.wal == .unmounted { machine.data?.wal = .intact }
      }
      restart(machine)
    case .olderCopy:
      guard let image = machine.diskImage else { return }
      (machine.data, machine.ticket) = (image, nil)
      restart(machine)
    case .forcedStart:
      machine.hasForceFlag = true
      if chance(1, of: 2) { after(10 * World.second) { machine.hasForceFlag = false } }
      restart(machine)
    case .damage, .killedRecovery: if mayLoseData(machine) { damage(machine) }
    case .fullDisk: machine.isDiskFull.toggle()
    }
  }

  func damage(_ machine: Machine) {
    guard let data = machine.data else { return }
    switch draw(0...2) {
    case 0:
      machine.data?.isStoreDamaged = true
      restart(machine)
    case 1 where data.wal == .intact:
      machine.data?.wal = .damaged(readableCount: draw(0...data.entries.count))
      // Otherwise the scrubber finds it. Until the member leaves, the leader counts on it for
      // membership changes, so the cluster may not survive its restart.
      if machine.member == nil || chance(1, of: 2) || !isCatastrophic { restart(machine) }
    default: machine.data?.damagedValue = (Revision(main: Int64(draw(1...2))), chance(1, of: 2))
    }
  }
}
