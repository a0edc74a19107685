import ApusAutopilot
import ApusBase
import RaftActor

/// Clusters on slow disks and across regions. The checks hold while the slowness lasts.
extension AutopilotWorld {
  /// Syncs take up to 3 s, and leaders die or restart.
  func runSlowElections() throws {
    try foundCluster(of: options.members)
    let common = UInt64(draw(0...3000)) * World.millisecond
    for machine in machines {
      machine.syncTime = chance(1, of: 2) ? common : delay(3_000_000)
      machine.distance = delay(40_000)
    }
    // An election takes a few of these steps. Without pre-votes, the timeouts have to grow first.
    let step = (machines.map(\.syncTime).max() ?? 0) + options.electionTimeout
    let patience = step * (options.preVote ? 20 : 100)
    for _ in 0..<2 {
      try run(until: now + delay(10_000_000))
      try awaitWrite(within: patience)
      guard let victim = leadingMachine else { continue }
      note(victim, "dies")
      victim.stop()
      let survivors = machines.count { $0.member != nil }
      if survivors <= machines.count / 2 { start(victim, after: 0) }
      try awaitWrite(within: patience)
    }
  }

  /// Two members are near each other, and the third is 80 ms away.
  func runRegions() throws {
    try foundCluster(of: 3)
    guard let far = leadingMachine else { return }
    let near = machines.filter { $0 !== far }
    far.distance = 40 * World.millisecond
    try wait("the leader stays far away") { near.contains { $0 === leadingMachine } }

    for machine in near.shuffled(using: &random) {
      machine.syncTime = UInt64(draw(70...3000)) * World.millisecond
      try keepLeader(for: 10, "a slow disk moves the leadership")
      machine.syncTime = 0
    }
    try keepLeader(for: 10, "the leadership moves after the disks have recovered")

    leader?.core.transferLeader(to: far.data?.id ?? 0, byOperator: true)
    try wait("move-leader fails") { leadingMachine === far }
    far.syncTime = delay(3_000_000)
    try keepLeader(for: 20, "move-leader is undone")

    far.syncTime = 1000 * World.second
    try wait("a leader whose disk hangs stays", within: 2 * options.requestTimeout) {
      near.contains { $0 === leadingMachine }
    }
  }

  private var leadingMachine: Machine? { machines.first { $0.member?.core.role == .leader } }

  private func foundCluster(of count: Int) throws {
    options.heal()
    for _ in 0..<count {
      let machine = install()
      (machine.flags.isAutomatic, machine.flags.priority) = (false, 1)
    }
    try boot(machines, expecting: machines)
  }

  /// Waits for the commit of an entry that no member has yet.
  private func awaitWrite(within time: UInt64) throws {
    let known = machines.compactMap { $0.member?.core.log.lastIndex }.max() ?? 0
    let goal = max(Int(known), oracle.committed.count)
    try wait("no write is committed while the disks are slow", within: time) {
      leader != nil && oracle.committed.count > goal
    }
  }

  private func keepLeader(for seconds: UInt64, _ failure: String) throws {
    let term = leader?.core.term
    try run(until: now + seconds * World.second)
    try require(leader?.core.term == term, .stableLeadership, failure)
  }
}
