import ApusBase
import ApusHTTP
import ApusScheduling
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf

// The drills of admission control.

/// The writes of these drills have many operations, so that a few of them fill a window.
private let operationsPerWrite = 16

extension SimulationOptions {
  /// Sets the limits that a drill's bound depends on.
  mutating func prepare(for drill: Drill) {
    switch drill {
    case .hungLeader, .slowSnapshot, .resumingWatchers: return
    // A stream's first message has ten rows, and the read must outlast it.
    case .abandonedReads: keys = 12
    case .overload: flow.writeWindowBytes = 4 * operationsPerWrite * Limits.operationCost
    case .killedLeader, .deposedLeader, .brokenLink, .slowMember, .handovers:
      (preVote, flow.isMixed) = (true, false)
    // A snapshot would hide from a member whether its write has created a lock's key, and
    // would replace the quotas of the tenants.
    case .impatientClients, .tenants:
      (flow.isMixed, flow.retainedLogBytes, entriesBetween) = (false, nil, 100_000)
    case .operators: (preVote, membership) = (true, 0)
    case .slowedDisks: flow.writeWindowBytes = nil
    }
    flow.memoryBytes = .max
    remove(.smallMessages)
  }
}

extension MemberWorld {
  /// Clients give up ranges that wait for the leader, for an entry, or for the client itself. That
  /// all permits return is checked after every drill.
  func abandonReads(at node: MemberNode, under leader: MemberNode) throws(Violation) {
    for key in 0..<options.keys { offer(.put(key: key, value: 1, lease: 0), to: node) }
    try run(until: now + World.second)
    extraSyncTime = 50 * World.millisecond
    defer { extraSyncTime = 0 }
    var open: [SimulatedCall] = []
    for step in 0..<60 {
      if step == 20 { leader.pausedUntil = now + 200 * World.millisecond }
      offer(.put(key: 0, value: 1, lease: 0), to: node)
      let call = makeCall(.inspection, on: node)
      call.queuedBytes = 1 << 20
      if chance(1, of: 3) { call.deadline = now + delay(300_000) } else { open.append(call) }
      let request = Etcdserverpb_RangeRequest.with {
        ($0.key, $0.rangeEnd) = (.init(Model.name(0)), .init(Model.name(options.keys)))
        $0.serializable = chance(1, of: 4)
      }
      send(call, "/etcdserverpb.KV/RangeStream", request, to: node)
      if !open.isEmpty, chance(1, of: 2) { cancel(open.remove(at: draw(0...open.count - 1))) }
      try run(until: now + Self.writeInterval)
    }
    for call in open { cancel(call) }
  }

  /// A burst is served. Of twice the load that fits, 80 % of the capacity succeeds in every second,
  /// the rest is never proposed, and urgent writes pass. Two seconds later nothing waits any more.
  func overload(_ node: MemberNode) throws(Violation) {
    // The writer gets the whole window once the earlier clients no longer count as active.
    offer(costlyWrite, to: node)
    try run(until: now + 2 * World.second)
    extraSyncTime = 100 * World.millisecond
    defer { extraSyncTime = 0 }
    let timeout = World.second
    let burst = (0..<28).map { _ in offer(costlyWrite, to: node, timeout: timeout) }
    try run(until: now + timeout)
    try require(burst.allSatisfy(\.isServed), .recoveryTime, "\(node.id) does not serve a burst")
    let capacity = burst.count * Int(World.second) / Int(burst.map(\.latency).max() ?? 1)

    _ = try offerLoad(to: node, seconds: 3, timeout: timeout)
    let urgent = offer(.grant(1 << 40, ttl: 1), to: node, timeout: 3 * extraSyncTime)
    let seconds = [
      try offerLoad(to: node, seconds: 1, timeout: timeout),
      try offerLoad(to: node, seconds: 1, timeout: timeout),
    ]
    try run(until: now + 2 * World.second)
    for calls in seconds {
      let served = calls.count(where: \.isServed)
      try require(
        served * 10 >= capacity * 8, .recoveryTime,
        "\(node.id) serves \(served) writes a second under overload, and can serve \(capacity)")
      try require(
        calls.allSatisfy { $0.isServed || $0.request == nil && $0.latency < timeout },
        .recoveryTime, "\(node.id) neither serves a write nor refuses it in time")
    }
    try require(
      urgent.isServed, .recoveryTime, "a lease grant waits behind the overload of \(node.id)")
    let next = offer(costlyWrite, to: node, timeout: 3 * extraSyncTime)
    try run(until: now + 3 * extraSyncTime)
    try require(next.isServed, .recoveryTime, "\(node.id) is still slow after the overload")
  }

  /// Disks that were fast become slow. Group commit carries the load once the window has grown.
  func slowDisks(under node: MemberNode) throws(Violation) {
    offer(costlyWrite, to: node)
    try run(until: now + World.second)
    extraSyncTime = 150 * World.millisecond
    defer { extraSyncTime = 0 }
    var calls: [SimulatedCall] = []
    for _ in 0..<6 {
      // Another client is active, so the writer gets only its share of the window.
      if !clients[0].isWaiting { request(of: 0, to: node) }
      calls = try offerLoad(to: node, seconds: 1, timeout: 5 * World.second)
    }
    try run(until: now + World.second)
    try require(
      calls.allSatisfy { $0.isServed && $0.latency < World.second }, .recoveryTime,
      "\(node.id) does not keep up with the writes after the disks have become slow")
  }

  private var costlyWrite: Command {
    let gets = [Command.Step](repeating: .get(key: 0), count: operationsPerWrite)
    return .txn(key: 0, mod: -1, success: gets, failure: [.put(key: 0, value: 1)])
  }

  private func offerLoad(
    to node: MemberNode, seconds: UInt64, timeout: UInt64
  ) throws(Violation) -> [SimulatedCall] {
    var calls: [SimulatedCall] = []
    for due in stride(from: now, to: now + seconds * World.second, by: Int(Self.writeInterval)) {
      calls.append(offer(costlyWrite, to: node, timeout: timeout))
      try wait(max(now, due + Self.writeInterval) - now)
    }
    return calls
  }

  @discardableResult
  func offer(
    _ command: Command, to node: MemberNode, timeout: UInt64 = World.second
  ) -> SimulatedCall {
    let client = idleOpenLoopClient()
    beginOperation(of: client, timeout: timeout, sendsDeadline: true)
    defer { collect(node) }
    return write(command, on: node, client)
  }
}

extension SimulatedCall {
  var isServed: Bool {
    end.map { $0.status.isOK && $0.at <= deadline ?? .max } ?? false
  }
  fileprivate var latency: UInt64 { (end?.at ?? .max) - invokedAt }
}
