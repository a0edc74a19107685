import ApusActors
import ApusBase
import RaftActor
import StoreActor

// The drills of a slow member.

extension MemberWorld {
  /// A member serves its clients while its WAL takes nothing. Then it loses power, alone or with all
  /// others. The oracle checks that every store opens, and that no acknowledged write is lost.
  func stallDisk(of node: MemberNode) throws(Violation) {
    let timeout = 200 * World.millisecond
    node.logStalledUntil = now + 10 * World.second
    try requireServed(offerPuts(to: [node], rounds: 10, timeout: timeout), within: 2 * timeout)
    for each in chance(1, of: 2) ? nodes : [node] where each.actors != nil {
      crash(each, power: true, "loses power", downtime: World.second)
    }
  }

  /// A lease that nobody renews ends, although no member leads for as long as its TTL.
  func handOverRepeatedly(from first: MemberNode) throws(Violation) {
    let (lease, pause) = (LeaseID(1 << 42), 2 * (electionTimeout + World.second))
    let ttl = Int64(pause / World.second) + 1
    try requireServed([offer(.grant(lease, ttl: ttl), to: first)], within: pause)
    for _ in 0..<2 {
      guard let leader, let successor = followers(of: leader).first else { return }
      leader.actors?.raft.inbox.send(.handOver(to: successor.id))
      collect(leader)
      try wait(pause)
    }
    try require(oracle.model.leases[lease] == nil, .lease, "handovers keep a lease alive")
  }
}
