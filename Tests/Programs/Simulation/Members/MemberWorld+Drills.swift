import ApusBase
import RaftActor
import StoreActor

/// An incident that a healthy cluster must overcome within a bound, under open-loop writes.
///
/// Random faults overlap, so no tight bound holds while they last. A drill runs after they have ended.
public enum Drill: String, CaseIterable, Sendable {
  case hungLeader, slowSnapshot, resumingWatchers, abandonedReads, overload, slowedDisks, tenants
  case killedLeader, deposedLeader, brokenLink, impatientClients, slowMember, handovers, operators
}

extension MemberWorld {
  static let writeInterval = 10 * World.millisecond

  func run(_ drill: Drill) throws(Violation) {
    guard let leader else { return }
    trace.note(now, "DRILL \(drill)")
    for kind in [FaultKind.compaction, .leases, .reads, .txns] { options.remove(kind) }
    let voters = leader.membership.confState.voters
    let follower = nodes.first { $0 !== leader && voters.contains($0.id) }
    switch drill {
    case .abandonedReads: try abandonReads(at: follower ?? leader, under: leader)
    case .overload: try overload(chance(1, of: 2) ? leader : follower ?? leader)
    case .slowedDisks: try slowDisks(under: leader)
    case .tenants: try runTenants(at: follower ?? leader)
    case .resumingWatchers: try resumeWatchers(at: leader)
    case .hungLeader: if let follower, voters.count >= 3 { try hang(leader, writingTo: follower) }
    case .killedLeader: if voters.count >= 3 { try kill(leader) }
    case .deposedLeader: if voters.count >= 3 { try depose(leader) }
    case .brokenLink: if let follower, voters.count >= 3 { try breakLink(follower, leader) }
    case .impatientClients: try runImpatientClients(at: nodes.filter { voters.contains($0.id) })
    case .slowMember:
      if let follower, voters.count >= 3 { try stallDisk(of: chance(1, of: 2) ? leader : follower) }
    case .handovers: if voters.count >= 3 { try handOverRepeatedly(from: leader) }
    case .operators: if voters.count >= 3 { try runOperators(under: leader) }
    case .slowSnapshot: if let follower, voters.count >= 3 { try restart(follower, under: leader) }
    }
  }

  /// A follower acknowledges a write within 200 ms of learning who leads next.
  private func hang(_ leader: MemberNode, writingTo follower: MemberNode) throws(Violation) {
    let writes = oracle.counts.writes
    leader.pausedUntil = now + 20 * electionTimeout
    follower.bugs?.isLeaderHung = true
    var known = (soft: follower.soft, since: now)
    while now < leader.pausedUntil, oracle.counts.writes == writes {
      try write(to: follower)
      if follower.soft != known.soft { known = (follower.soft, now) }
      try require(
        [0, leader.id].contains(known.soft.leader) || oracle.counts.writes > writes
          || now < known.since + 200 * World.millisecond, .recoveryTime,
        "\(follower.id) acknowledges no write although \(known.soft.leader) leads now")
    }
    try run(until: leader.pausedUntil)
  }

  /// A follower catches up after at most one snapshot, however much is written during the transfer.
  private func restart(_ follower: MemberNode, under leader: MemberNode) throws(Violation) {
    let (snapshots, downtime) = (oracle.counts.snapshots, World.second)
    let deadline = now + 10 * World.second
    snapshotTransferTime = 2 * World.second
    defer { snapshotTransferTime = 0 }
    crash(follower, power: false, "is killed", downtime: downtime)
    var isBehind: Bool {
      (follower.actors?.store.status.applied ?? 0) + 5 < leader.actors?.raft.status.commit ?? 0
    }
    while follower.actors == nil || isBehind {
      try write(to: leader)
      try require(
        oracle.counts.snapshots <= snapshots + 1, .recoveryTime,
        "\(follower.id) needs one snapshot after the other")
      try require(now < deadline, .recoveryTime, "\(follower.id) does not catch up")
    }
  }

  /// Watchers that resume together, each at its own revision, share their scans of the history.
  private func resumeWatchers(at node: MemberNode) throws(Violation) {
    var revisionsRead: Int64 { node.actors?.store.status.watch.revisionsRead ?? 0 }
    for _ in 0..<50 { try write(to: node) }
    let (oldest, newest) = (oracle.model.compactRevision + 1, oracle.model.revision)
    guard oldest <= newest else { return }
    let (readBefore, deadline) = (revisionsRead, now + World.second)
    let numbers = watchers.count..<watchers.count + 30
    for number in numbers {
      watchers.append(makeWatcher(number))
      watchers[number].next = Int64(draw(Int(oldest)...Int(newest)))
      connect(number, to: node)
    }
    while numbers.contains(where: { lacksEvents(watchers[$0], through: newest) }) {
      try write(to: node)
      let history = oracle.model.revision - oldest + 1
      try require(
        revisionsRead - readBefore <= 2 * history, .recoveryTime,
        "\(node.id) reads \(revisionsRead - readBefore) revisions of a history of \(history)")
      try require(now < deadline, .recoveryTime, "watchers on \(node.id) do not catch up")
    }
    for number in numbers { close(number) }
    watchers.removeSubrange(numbers)
  }

  private func write(to node: MemberNode) throws(Violation) {
    request(of: idleOpenLoopClient(), to: node)
    try run(until: now + Self.writeInterval)
  }
}
