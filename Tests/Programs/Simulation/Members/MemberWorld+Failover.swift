import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

// The drills of failover. The oracle checks throughout that no write is applied twice.

extension MemberWorld {
  /// No write at a follower fails or takes 250 ms, and a single term elects the successor.
  func kill(_ leader: MemberNode) throws(Violation) {
    let (term, followers) = (leader.soft.term, followers(of: leader))
    let timeout = 250 * World.millisecond
    var calls = try offerPuts(to: followers, rounds: draw(5...15), timeout: timeout)
    crash(leader, power: false, "is killed", downtime: World.second)
    calls += try offerPuts(to: followers, rounds: 20, timeout: timeout)
    try requireServed(calls, within: timeout)
    try require(self.leader?.soft.term == term + 1, .recoveryTime, "the vote was split")
  }

  /// A follower that loses its link to the leader deposes nobody, and none of its writes fails.
  func breakLink(_ follower: MemberNode, _ leader: MemberNode) throws(Violation) {
    let (soft, timeout) = (leader.soft, 2 * World.second)
    setLinks(of: leader, to: [follower], blocked: true)
    let calls = try offerPuts(to: [follower], rounds: 5, timeout: timeout)
    reportGone(leader, to: [follower])
    try run(until: now + UInt64(draw(10...600)) * World.millisecond)
    setLinks(of: leader, to: [follower], blocked: false)
    try requireServed(calls, within: timeout)
    try require(leader.soft == soft, .quorumContact, "one broken link deposes \(leader.id)")
  }

  /// The followers wrongly take their leader for dead, while a client keeps renewing a lease there.
  /// The oracle checks that the lease lasts as promised. The leader's own writes succeed later.
  func depose(_ leader: MemberNode) throws(Violation) {
    let (lease, timeout) = (LeaseID(1 << 41), 6 * World.second)
    try requireServed([offer(.grant(lease, ttl: 2), to: leader)], within: World.second / 2)
    setLinks(of: leader, to: nodes, blocked: true)
    reportGone(leader, to: nodes)
    let calls = try offerPuts(to: [leader], rounds: 2, timeout: timeout)
    let end = now + 4 * World.second
    while now < end {
      let client = idleOpenLoopClient()
      beginOperation(of: client, timeout: 10 * World.millisecond, sendsDeadline: false)
      renew(lease, on: leader, for: client)
      collect(leader)
      try wait(50 * World.millisecond)
    }
    setLinks(of: leader, to: nodes, blocked: false)
    try requireServed(calls, within: 2 * World.second)
  }

  func followers(of leader: MemberNode) -> [MemberNode] {
    nodes.filter { $0 !== leader && leader.membership.confState.voters.contains($0.id) }
  }

  func setLinks(of node: MemberNode, to others: [MemberNode], blocked isBlocked: Bool) {
    for other in others where other !== node {
      blocked[node.slot][other.slot] = isBlocked
      blocked[other.slot][node.slot] = isBlocked
    }
  }

  func offerPuts(
    to members: [MemberNode], rounds: Int, timeout: UInt64
  ) throws(Violation) -> [SimulatedCall] {
    var calls: [SimulatedCall] = []
    for _ in 0..<rounds {
      calls += members.map { offer(.put(key: 0, value: 1, lease: 0), to: $0, timeout: timeout) }
      try wait(delay(4_000))
    }
    return calls
  }

  /// A snapshot hides which proposals were committed, so calls may fail if one was sent.
  func requireServed(_ calls: [SimulatedCall], within time: UInt64) throws(Violation) {
    let snapshots = oracle.counts.snapshots
    try wait(time)
    let failed = calls.count { !$0.isServed }
    try require(
      failed == 0 || oracle.counts.snapshots > snapshots, .recoveryTime,
      "\(failed) of \(calls.count) writes fail")
  }

  func wait(_ time: UInt64) throws(Violation) {
    // An event without effect, or the run would go on until the next real one.
    queue.add(.client(options.clients), at: now + time)
    try run(until: now + time)
  }
}
