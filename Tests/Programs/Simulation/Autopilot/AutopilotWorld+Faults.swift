import ApusAutopilot
import ApusBase
import RaftActor
import StoreActor

/// Failures, and what an operator does.
extension AutopilotWorld {
  private static let machinesMax = 7

  private var anyMachine: Machine { machines[draw(0...machines.count - 1)] }

  func injectFaults() {
    after(20 * World.millisecond) { [self] in injectFaults() }
    if strikes(options.crash / 2) { restart(anyMachine) }
    if strikes(options.lostDisk) { loseDisk(of: anyMachine) }
    injectHazards()
    if strikes(options.membership) { operate() }
    if strikes(options.pause / 2) { anyMachine.pausedUntil = now + delay(5_000_000) }
    if strikes(options.partition / 2) {
      let isSplit = chance(1, of: 2)
      for machine in machines { machine.side = isSplit ? draw(0...1) : 0 }
      trace.note(now, "partition \(machines.map(\.side))")
    }
  }

  /// Also restarts every process, so that all have the latest flags.
  func heal() {
    trace.note(now, "the faults end")
    options.heal()
    hazards = []
    for machine in machines {
      (machine.side, machine.isDiskFull) = (0, false)
      machine.data?.damagedValue = nil
      restart(machine)
    }
  }

  /// No peer repairs a removed member, so an operator must act (docs/known-problems.md).
  func moveDamagedStoresOfRemovedMembers() {
    for machine in machines {
      guard let data = machine.data, data.isStoreDamaged, !data.isStoreMissing, data.wal == .intact,
        oracle.membership.removed.contains(data.id)
      else { continue }
      note(machine, "has its store moved away by an operator")
      machine.data?.isStoreMissing = true
      restart(machine)
    }
  }

  func restart(_ machine: Machine) {
    note(machine, "stops")
    counts.crashes += 1
    machine.stop()
    start(machine, after: delay(8_000_000))
  }

  // MARK: - Disks

  /// The machines that vote or may come to vote.
  private var electorate: [Machine] {
    machines.filter { machine in
      machine.staysVoter
        || oracle.membership.members.contains { $0.name == machine.name }
          && machine.purpose != .learner
    }
  }

  /// Whether it is a member, has its data, and knows of all committed changes.
  private func isCurrent(_ machine: Machine) -> Bool {
    guard let data = machine.usableData, let record = oracle.membership[id: data.id] else {
      return false
    }
    return record.isLearner == (machine.purpose == .learner)
      && data.hardState.commit >= oracle.lastChange
  }

  func mayLoseData(_ machine: Machine) -> Bool {
    let rest = machines.count { $0 !== machine && $0.staysVoter && isCurrent($0) }
    // Between the removal and the addition, only its ticket says that a learner is to stay one.
    let isSurvivable =
      rest > electorate.count / 2 && (machine.purpose != .learner || isCurrent(machine))
    return isCatastrophic || isSurvivable
  }

  private func loseDisk(of machine: Machine) {
    guard mayLoseData(machine) else { return }
    if machine.data != nil, chance(1, of: 4) { return damage(machine) }
    note(machine, "loses its disk")
    (machine.data, machine.ticket, machine.kept) = (nil, nil, [])
    restart(machine)
  }

  // MARK: - The operator

  /// Adds a machine, and its name to the flags of all.
  func install(as name: String? = nil) -> Machine {
    let name = name ?? "m\(machines.count + 1)"
    let address = MemberAddress(name: name, peerURLs: ["http://\(name):2380"])
    var flags = machines.first?.flags ?? AutopilotSettings(address: address, listed: [])
    (flags.address, flags.leaving) = (address, [])
    flags.priority = [0, 1, 1, 1, 2, 3][draw(0...5)]
    flags.electionTimeout = .nanoseconds(options.electionTimeout)
    flags.electionTicks = options.electionTicks
    let machine = Machine(flags)
    machines.append(machine)
    for each in machines { each.flags.listed.append(address) }
    return machine
  }

  /// The operator changes a cluster only while none of its members has lost data.
  private func operate() {
    guard !isCatastrophic, oracle.cluster != nil, electorate.allSatisfy(isCurrent) else { return }
    let machine = anyMachine
    let mayGo = machine.staysVoter && machines.count(where: \.staysVoter) > 1
    switch draw(0...4) {
    case 0 where machines.count < Self.machinesMax:
      for _ in 0..<draw(1...2) { start(install(), after: delay(1_000_000)) }
      restart(machine)
    case 1 where mayGo, 2 where mayGo && machines.contains(where: \.flags.isLeaving):
      note(machine, "is asked to leave")
      (machine.flags.leaving, machine.hasAskedToLeave) = ([machine.name], true)
      restart(machine)
    case 2 where machine.flags.isLeaving:
      note(machine, "is asked to return")
      machine.flags.leaving = []
      restart(machine)
    case 3 where mayGo: removeByHand(machine)
    case 4 where machines.count < Self.machinesMax: addLearnerByHand()
    default: break
    }
  }

  var leader: Machine.Member? {
    machines.compactMap(\.member).first { $0.core.role == .leader }
  }

  /// The proposal may be lost, so only the oracle knows whether the member was removed.
  private func removeByHand(_ machine: Machine) {
    guard let leader, let id = machine.data?.id, id != leader.core.id,
      electorate.allSatisfy(\.staysVoter)
    else { return }
    note(machine, "is removed by hand")
    machine.purpose = .removed
    _ = leader.core.proposeConfChange(
      ConfChange(kind: .removeNode, nodeID: id, context: Membership.barringContext).encoded())
  }

  /// The machine is installed once `member add` has succeeded.
  private func addLearnerByHand() {
    guard let leader, !machines.contains(where: { $0.purpose == .learner }) else { return }
    let record = MemberRecord(id: random.next(), peerURLs: [Self.learnerURL], isLearner: true)
    _ = leader.core.proposeConfChange(
      ConfChange(
        kind: .addLearnerNode, nodeID: record.id, context: MemberContext(record: record).encoded()
      ).encoded())
  }

  /// Called for each newly committed change.
  func installLearnerIfAdded() {
    guard !machines.contains(where: { $0.purpose == .learner }),
      let record = oracle.membership.members.first(where: { $0.peerURLs == [Self.learnerURL] })
    else { return }
    let machine = install(as: "learner")
    machine.purpose = .learner
    homes[record.id] = machine
    start(machine, after: delay(3_000_000))
  }

  private static let learnerURL = "http://learner:2380"
}
