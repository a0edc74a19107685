import ApusAutopilot
import ApusBase
import ApusBootstrap
import RaftActor
import StoreActor

/// The `autopilot` layer: machines that run the slow protocols, `RaftCore` and `Membership` while they
/// lose disks and meet ``Hazard``s, and while an operator grows, shrinks and recovers their cluster.
final class AutopilotWorld: RandomWorld {
  typealias Event = () throws -> Void

  /// Longer than the backoff of leadership transfers can become during the faults.
  private static let healingTime = 200 * World.second

  let seed: UInt64
  var options: SimulationOptions
  let plant: Plant?
  var random: SeededGenerator
  var now: UInt64 = 0
  var trace: Trace
  var counts = RunCounts()
  var oracle = AutopilotOracle()
  var machines: [Machine] = []
  /// Where each member was added.
  var homes: [MemberID: Machine] = [:]
  /// Whether any disk may be lost at any time. Such a run must be safe, but need not recover.
  private(set) var isCatastrophic = false
  var hazards: [Hazard] = []
  /// What donors have sent for repairs.
  var snapshots: [MemberFiles] = []
  let executor: SeededExecutor
  private var queue = EventQueue<Event>()

  init(seed: UInt64, options: SimulationOptions, plant: Plant?, storyLines: Int) {
    self.seed = seed
    self.options = options
    self.plant = plant
    random = SeededGenerator(seed: seed)
    executor = SeededExecutor(seed: seed)
    trace = Trace(linesMax: storyLines)
  }

  var instant: Instant { Instant(nanoseconds: now) }

  func result() -> RunResult {
    var violation: Violation?
    do { try run() } catch { violation = error as? Violation ?? Violation(.recovery, "\(error)") }
    // The tasks and the events refer to this world.
    for machine in machines { machine.stop() }
    executor.runAll()
    queue = EventQueue()
    return RunResult(
      seed: seed, violation: violation, traceHash: trace.hash, counts: counts, time: now,
      story: trace.story, options: options)
  }

  private func run() throws {
    if plant == .strangerObeyed || plant == nil && seed.isMultiple(of: 8) {
      return try runRecoveries()
    }
    if plant == .lateVotesDiscarded || plant == nil && seed % 8 == 4 {
      return try runSlowElections()
    }
    if plant == .operatorChoiceForgotten || plant == nil && seed % 16 == 6 {
      return try runRegions()
    }
    if plant == .silentPeerAwaited || plant == nil && seed % 16 == 14 { return try runVersions() }
    hazards = drawHazards()
    // Hazards need data to act on.
    if !hazards.isEmpty { options.lostDisk /= 10 }
    isCatastrophic = chance(1, of: 3) || hazards.contains(where: \.forks)
    let verifiesPeers = chance(1, of: 2)
    for _ in 0..<options.members { install().flags.verifiesPeers = verifiesPeers }
    for machine in machines { start(machine, after: delay(3_000_000)) }
    injectFaults()
    try run(until: UInt64(options.seconds) * World.second)
    heal()
    guard !isCatastrophic else { return try run(until: now + 10 * World.second) }
    let (deadline, committed) = (now + Self.healingTime, oracle.committed.count)
    while let problem = unsettled(after: committed) {
      try require(now < deadline, .liveness, problem)
      moveDamagedStoresOfRemovedMembers()
      try run(until: now + World.second)
    }
  }

  func run(until end: UInt64) throws {
    after(end - now) {}
    while now < end, let (due, event) = queue.next() {
      now = max(now, due)
      counts.steps += 1
      trace.mix(now)
      try event()
      executor.runAll()
    }
  }

  /// What the cluster still lacks of the state that the operator has asked for.
  private func unsettled(after committed: Int) -> String? {
    // A second voter cannot join directly, so it waits for the operator's learner to go.
    let hasOneVoter = oracle.membership.confState.voters.count == 1
    let staying = machines.filter {
      !$0.flags.isLeaving && !oracle.barredNames.contains($0.name) && !isStranded($0)
        && !(hasOneVoter && $0.applicant?.obstacle == .learnerLimit)
    }
    let members = oracle.membership.members
    guard members.count == staying.count else {
      return "\(members.count) members instead of \(staying.map(\.name))"
    }
    for machine in staying {
      guard let core = machine.member?.core, core.applied > committed,
        oracle.membership[id: core.id]?.isLearner == (machine.purpose == .learner)
      else { return "\(machine.name) has not taken its place" }
    }
    let voters = staying.filter { $0.purpose != .learner }
    let leader = voters.first { $0.member?.core.role == .leader }
    return leader?.flags.priority == voters.map(\.flags.priority).max()
      ? nil : "the member with the highest priority does not lead"
  }

  /// Whether it was removed, and knows no member that could tell it so (docs/known-problems.md).
  private func isStranded(_ machine: Machine) -> Bool {
    guard let known = machine.member?.membership.members, !known.isEmpty else { return false }
    return known.allSatisfy { oracle.membership.removed.contains($0.id) }
      && machine.data.map { oracle.membership.removed.contains($0.id) } == true
  }

  // MARK: - Time and the network

  func note(_ machine: Machine, _ text: @autoclosure () -> String) {
    trace.note(now, "\(machine.name) \(text())")
  }

  func after(_ time: UInt64, _ event: @escaping Event) { queue.add(event, at: now + time) }

  /// Runs `event` in the machine's present process, unless that ends before.
  func after(_ time: UInt64, in machine: Machine, _ event: @escaping Event) {
    after(time) { [self, run = machine.run] in
      guard machine.run == run else { return }
      if now < machine.pausedUntil {
        after(machine.pausedUntil - now, in: machine, event)
      } else {
        try event()
      }
    }
  }

  /// Runs `arrival` in the receiver's present process, unless the network loses the message.
  func send(from sender: Machine, to receiver: Machine, _ arrival: @escaping Event) {
    guard receiver.process != nil, sender.side == receiver.side, !chance(options.loss, of: 1000)
    else {
      return
    }
    let distance = 100_000 + sender.distance + receiver.distance
    after(distance + delay(options.messageDelay), in: receiver, arrival)
  }
}
