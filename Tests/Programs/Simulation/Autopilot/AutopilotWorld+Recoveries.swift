import ApusAutopilot
import ApusBase
import RaftActor
import StoreActor

/// What installers and resource managers do to a cluster in manual mode. Each step must end with the
/// right members serving every write, and with no further command.
extension AutopilotWorld {
  func runRecoveries() throws {
    options.heal()
    oracle.mayHaveForked = true
    for _ in 0..<draw(3...4) { install().flags.isAutomatic = false }
    let (first, others) = (machines[0], Array(machines.dropFirst()))
    if chance(1, of: 3) {
      try boot(machines, expecting: machines)
    } else {
      first.flags.listed = [first.flags.address]
      for round in 0...draw(0...2) {
        switchOff(machines)
        first.hasForceFlag = round > 0
        try boot([first], expecting: [first])
        for machine in others { try add(machine) }
        // The flag is still set, but now the others respond.
        switchOff([first])
        try boot([first], expecting: machines)
      }
    }
    switchOff(machines)
    (first.data, first.hasForceFlag) = (nil, false)
    try boot(machines, expecting: others)
    try run(until: now + 10 * World.second)
    try require(
      first.member?.core.leader ?? 0 == 0, .singleCluster, "the emptied member is serving")
    try awaitWrites(on: others)
  }

  func switchOff(_ machines: [Machine]) {
    for machine in machines {
      machine.stop()
      machine.isSwitchedOff = true
    }
  }

  func boot(_ booted: [Machine], expecting serving: [Machine]) throws {
    let before = serving.map { $0.data?.committed ?? [] }
    for machine in booted {
      machine.isSwitchedOff = false
      start(machine, after: delay(5_000_000))
    }
    try awaitWrites(on: serving)
    for (machine, entries) in zip(serving, before) {
      try oracle.givesUp(entries, on: machine, for: [machine.data?.entries ?? []])
    }
  }

  /// `member add`, and a start with an empty disk.
  private func add(_ machine: Machine) throws {
    let members = machines.filter { !$0.isSwitchedOff } + [machine]
    (machine.data, machine.flags.mayFound) = (nil, false)
    machine.flags.listed = members.map(\.flags.address)
    let record = MemberRecord(id: random.next(), peerURLs: [machine.url])
    let change = ConfChange(
      kind: .addNode, nodeID: record.id, context: MemberContext(record: record).encoded())
    try wait("\(machine.name) is not added") {
      guard leader?.membership[id: record.id] == nil else { return true }
      _ = leader?.core.proposeConfChange(change.encoded())
      return false
    }
    try boot([machine], expecting: members)
  }

  /// Waits until each of the machines has applied new entries, and knows that all of them have run.
  private func awaitWrites(on serving: [Machine]) throws {
    let goal = (serving.compactMap { $0.data?.entries.count }.max() ?? 0) + 10
    try wait("\(serving.map(\.name)) do not serve") {
      serving.allSatisfy { machine in
        guard machine.member != nil, let stored = machine.data?.stored else { return false }
        return stored.lineage.index > goal
          && !stored.membership.members.contains(where: \.clientURLs.isEmpty)
      }
    }
  }

  func wait(_ failure: String, within time: UInt64 = 60 * World.second, until isDone: () -> Bool)
    throws
  {
    let deadline = now + time
    while !isDone() {
      try require(now < deadline, .liveness, failure)
      try run(until: now + World.second / 10)
    }
  }
}
