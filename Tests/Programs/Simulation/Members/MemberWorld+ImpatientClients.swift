import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf

/// A client that wants the lock once. It cancels slow calls, and repeats them at other members.
private final class Contender {
  enum State { case locking, holding, unlocking, gaveUp, done }

  let lease: LeaseID
  var attemptsLeft: Int
  var state = State.locking
  var calls: [SimulatedCall] = []
  /// When it cancels its last call, or releases the lock.
  var until: UInt64 = 0

  init(lease: LeaseID, attempts: Int) { (self.lease, attemptsLeft) = (lease, attempts) }

  var key: Data { LockModel.key(of: lease) }
  var isActive: Bool { state != .gaveUp && state != .done }
  /// Also true if a cancellation has crossed the response.
  var hasSucceeded: Bool { calls.contains { $0.end?.status.isOK == true } }
}

extension MemberWorld {
  private static let step = 40 * World.millisecond

  /// Clients pipeline puts and compete for a lock, while one member after the other is cut off or
  /// paused. ``WriteHistory`` checks the puts.
  func runImpatientClients(at members: [MemberNode]) throws(Violation) {
    var leases = try grantLongLeases(count: 40, at: members[0])
    var contenders: [Contender] = []
    let snapshots = oracle.counts.snapshots
    for _ in 0..<6 {
      let victim = members[draw(0...members.count - 1)]
      // Some faults outlast the request timeout.
      let end = now + (chance(1, of: 6) ? options.requestTimeout : 0) + delay(2_500_000)
      disturb(victim, until: end)
      while now < end + World.second {
        if now >= end { setLinks(of: victim, to: nodes, blocked: false) }
        if contenders.count(where: \.isActive) < 4, let lease = leases.popLast() {
          contenders.append(Contender(lease: lease, attempts: draw(1...4)))
        }
        if chance(1, of: 3) {
          let put = Command.put(key: draw(0...options.keys - 1), value: 1, lease: 0)
          let call = offer(put, to: victim, timeout: 1 << draw(24...32))
          if chance(1, of: 8) { cancel(call) }
        }
        try advance(contenders, at: members)
      }
    }
    let deadline = now + 30 * World.second
    while contenders.contains(where: \.isActive) || oracle.model.lock.front != nil, now < deadline {
      try advance(contenders, at: members)
    }
    let orphan = oracle.model.lock.front.map { String(decoding: $0, as: UTF8.self) }
    try require(
      orphan == nil || oracle.counts.snapshots > snapshots, .orphanedLock,
      "\(orphan ?? "") holds the lock for nobody")
  }

  private func grantLongLeases(count: LeaseID, at node: MemberNode) throws(Violation) -> [LeaseID] {
    let leases = (1...count).map { 1 << 42 + $0 }
    for lease in leases { offer(.grant(lease, ttl: 100_000), to: node) }
    try wait(2 * World.second)
    // The ordinary workload would revoke them.
    for number in clients.indices { clients[number].leases.removeAll(where: leases.contains) }
    return leases.filter { oracle.model.leases[$0] != nil }
  }

  func disturb(_ node: MemberNode, until end: UInt64) {
    if chance(1, of: 3) {
      trace.note(now, "\(node.id) pauses")
      node.pausedUntil = end
      return
    }
    trace.note(now, "\(node.id) is cut off")
    setLinks(of: node, to: nodes, blocked: true)
    guard chance(1, of: 2) else { return }
    for other in nodes { reportGone(other, to: nodes.filter { blocked[other.slot][$0.slot] }) }
  }

  private func advance(_ contenders: [Contender], at members: [MemberNode]) throws(Violation) {
    for contender in contenders { try advance(contender, at: members) }
    try wait(Self.step)
  }

  private func advance(_ contender: Contender, at members: [MemberNode]) throws(Violation) {
    let lock = oracle.model.lock
    switch contender.state {
    case .locking where contender.hasSucceeded:
      if let call = contender.calls.last { cancel(call) }
      (contender.state, contender.until) = (.holding, now + delay(1_500_000))
    case .holding:
      try require(
        lock.front == contender.key, .oneHolder,
        "the client of lease \(contender.lease) has lost its lock")
      if now >= contender.until { (contender.state, contender.calls) = (.unlocking, []) }
    case .unlocking where contender.hasSucceeded: (contender.state, contender.calls) = (.done, [])
    case .locking, .unlocking:
      if let call = contender.calls.last, call.end == nil {
        guard now >= contender.until else { return }
        cancel(call)
      }
      repeatCall(of: contender, at: members[draw(0...members.count - 1)])
    case .gaveUp, .done:
      // The two cases in which no member can know that nobody holds the lock (docs/guarantees.md).
      if contender.hasSucceeded || lock.keys[contender.key]?.wasAdoptedAtFront == true {
        (contender.state, contender.calls) = (.unlocking, [])
      }
    }
  }

  private func repeatCall(of contender: Contender, at node: MemberNode) {
    if contender.state == .locking, contender.attemptsLeft == 0 { return contender.state = .gaveUp }
    trace.note(now, "lease \(contender.lease) at \(node.id): \(contender.state)")
    let call = makeCall(.lock, on: node)
    contender.calls.append(call)
    contender.until = now + delay(1_500_000)
    if chance(1, of: 3) { call.deadline = now + 1 << draw(18...30) }
    if contender.state == .locking {
      contender.attemptsLeft -= 1
      let request = V3lockpb_LockRequest.with {
        ($0.name, $0.lease) = (LockModel.name, contender.lease)
      }
      send(call, "/v3lockpb.Lock/Lock", request, to: node)
    } else {
      send(
        call, "/v3lockpb.Lock/Unlock", V3lockpb_UnlockRequest.with { $0.key = contender.key },
        to: node)
    }
    collect(node)
  }
}
