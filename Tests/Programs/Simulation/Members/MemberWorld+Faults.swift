import ApusActors
import ApusBase
import ApusClientAPI
import EtcdAPI
import FoundationEssentials
import Glibc
import RaftActor
import StoreActor
import SwiftProtobuf

// What goes wrong with simulated members, and the end of it.

extension MemberWorld {
  func injectFaults() {
    guard !isHealing else { return }
    queue.add(.faults, at: now + 20 * World.millisecond)
    if strikes(options.crash) { crashSome() }
    if strikes(options.powerCut) {
      let chosen = chance(1, of: 8) ? nodes : [anyNode]
      for node in chosen where node.actors != nil { cutPower(node) }
    }
    if strikes(options.pause) {
      let node = anyNode
      node.pausedUntil = now + UInt64(draw(100...10_000)) * World.millisecond
      trace.note(now, "\(node.id) pauses")
    }
    if strikes(options.partition) { partition() }
    if strikes(options.diskError) {
      let node = anyNode
      if node.actors != nil {
        trace.note(now, "the next write of \(node.id) fails")
        node.files.failNext(EIO)
      }
    }
    if strikes(options.diskFull) {
      let node = anyNode
      if node.actors != nil {
        trace.note(now, "the disk of \(node.id) changes between full and not")
        node.files.setFull(chance(1, of: 2))
      }
    }
    if strikes(options.flow.diskSpeedChanges) {
      options.syncDelay = chance(1, of: 2) ? draw(100...2_000) : draw(50_000...500_000)
      trace.note(now, "syncs take up to \(options.syncDelay) microseconds")
    }
    if strikes(options.flow.diskSpeedChanges) {
      let node = anyNode
      node.logStalledUntil = now + UInt64(draw(100...3_000)) * World.millisecond
      trace.note(now, "the WAL of \(node.id) stalls")
    }
    if strikes(options.transfer), let inbox = anyNode.actors?.raft.inbox {
      inbox.send(chance(1, of: 2) ? .transferLeader(to: anyNode.id) : .handOver(to: anyNode.id))
    }
    if options.membership > 0, seed.isMultiple(of: 2) { addReadReplica() }
    if strikes(options.membership) { changeMembership() }
    for node in nodes { collect(node) }
  }

  private func crashSome() {
    let chosen = chance(1, of: 8) ? nodes : [anyNode]
    for node in chosen where node.actors != nil { crash(node, power: false, "is killed") }
  }

  /// At once, at one of the next system calls of the log, or in the store's next commit.
  private func cutPower(_ node: MemberNode) {
    if chance(1, of: 3) {
      node.losesPowerInCommit = true
    } else if chance(1, of: 2) {
      crash(node, power: true, "loses power")
    } else {
      node.losesPower = true
      node.files.cutPower(afterCalls: draw(0...6))
    }
  }

  private func partition() {
    let isOneWay = chance(1, of: 3)
    let isOver = chance(1, of: 4)
    let side = nodes.map { _ in chance(1, of: 2) }
    for from in nodes.indices {
      for to in nodes.indices {
        blocked[from][to] = !isOver && side[from] != side[to] && !(isOneWay && side[from])
      }
    }
    // A firewall that rejects connections makes members look dead that are alive.
    if chance(1, of: 2) {
      for node in nodes { reportGone(node, to: nodes.filter { blocked[node.slot][$0.slot] }) }
    }
    let apart = nodes.indices.filter { side[$0] }.map { nodes[$0].id }
    trace.note(now, isOver ? "all links are up" : "cut off\(isOneWay ? " one way" : ""): \(apart)")
  }

  private var readReplica: MemberID? { nodes.first(where: \.isReadReplica)?.id }

  /// Random changes seldom leave a learner for long enough to have clients. This one is asked for
  /// until it is a member, because the proposal may be lost.
  private func addReadReplica() {
    let id = readReplica ?? MemberID(nodes.count + 1) * 10
    guard let leader, leader.pausedUntil <= now, leader.membership[id: id] == nil,
      readReplica != nil || nodes.count < World.membersMax, chance(1, of: 10)
    else { return }
    if readReplica == nil { startJoiner(id, isReadReplica: true) }
    let change = ConfChange(
      kind: .addLearnerNode, nodeID: id, context: World.context(id, learner: true))
    trace.note(now, "\(leader.id) proposes the read replica \(id)")
    leader.actors?.raft.inbox.send(
      .changeConfiguration(id: 0, payload: change.encoded(), checkedAt: 0))
  }

  private func startJoiner(_ id: MemberID, isReadReplica: Bool) {
    let joiner = makeNode(id)
    joiner.isReadReplica = isReadReplica
    do {
      try createLog(joiner, HardState(), [])
      try start(joiner)
    } catch {
      preconditionFailure("\(error)")
    }
  }

  private func changeMembership() {
    let node = anyNode
    guard let inbox = node.actors?.raft.inbox, node.pausedUntil <= now else { return }
    let state = node.membership.confState
    let change: ConfChange
    if nodes.count < World.membersMax, chance(1, of: 2) {
      let id = MemberID(nodes.count + 1) * 10
      let learner = chance(1, of: 2)
      startJoiner(id, isReadReplica: false)
      change = ConfChange(
        kind: learner ? .addLearnerNode : .addNode, nodeID: id,
        context: World.context(id, learner: learner))
    } else if let learner = state.learners.first(where: { $0 != readReplica }), chance(2, of: 3) {
      change = ConfChange(
        kind: .addNode, nodeID: learner, context: World.context(learner, promote: true))
    } else if state.voters.count > 2 {
      change = ConfChange(
        kind: .removeNode, nodeID: state.voters[draw(0...state.voters.count - 1)])
    } else {
      return
    }
    trace.note(now, "\(node.id) proposes \(change.kind) \(change.nodeID)")
    inbox.send(.changeConfiguration(id: 0, payload: change.encoded(), checkedAt: 0))
  }

  // MARK: - Healing

  func heal() throws(Violation) {
    isHealing = true
    options.heal()
    trace.note(now, "HEALING")
    for from in blocked.indices {
      for to in blocked.indices { blocked[from][to] = false }
    }
    for node in nodes {
      node.pausedUntil = min(node.pausedUntil, now)
      node.files.setFull(false)
      node.losesPowerInCommit = false
      if node.losesPower, node.actors != nil { crash(node, power: true, "loses power") }
      if node.actors == nil, !node.isRemoved { try start(node) }
    }
    try converge()
    if let drill = options.flow.drill {
      try run(drill)
      try converge()
    }
    try checkStates()
  }

  /// Runs until all clients are served and all members agree, and leaves the clients quiet.
  private func converge() throws(Violation) {
    isQuiet = false
    let writes = oracle.counts.writes
    let reads = oracle.counts.reads
    for _ in 0..<60 {
      try run(until: now + 2 * electionTimeout)
      isQuiet = true
      try run(until: now + 4 * electionTimeout)
      isQuiet = false
      // Removed members that nobody talks to learn of it from their transport.
      let removed = nodes.first { $0.soft.role == .leader && $0.actors != nil }?.membership.removed
      for id in removed ?? [] {
        guard let slot = slot(of: id) else { continue }
        queue.add(.remove(slot, incarnation: nodes[slot].incarnation), at: now)
      }
      let serves =
        oracle.counts.writes > writes && (options.readShare == 0 || oracle.counts.reads > reads)
        && servedClients.isSuperset(of: 0..<options.clients)
      guard serves, isConverged else { continue }
      isQuiet = true
      try checkPermitsReturn()
      // Leases may have expired meanwhile.
      if isConverged { return }
      isQuiet = false
    }
    throw Violation(.liveness, "no agreement after the faults ended:\n\(describeNodes())")
  }

  var leader: MemberNode? {
    nodes.filter { $0.soft.role == .leader && $0.actors != nil }
      .max { $0.soft.term < $1.soft.term }
  }

  private var isConverged: Bool {
    guard let leader, let commit = leader.actors?.raft.status.commit
    else { return false }
    let agree = leader.membership.members.allSatisfy { member in
      guard let slot = slot(of: member.id), let actors = nodes[slot].actors else { return false }
      return actors.raft.status.leader == leader.id && actors.store.status.applied == commit
        && nodes[slot].membership == leader.membership
    }
    return agree && !watchers.contains { lacksEvents($0, through: oracle.model.revision) }
  }

  /// All members give the same checksum of their history, and the model's keys.
  private func checkStates() throws(Violation) {
    isQuiet = true
    var hashes: [MemberID: (UInt32, Int64)] = [:]
    let revision = oracle.model.revision
    let members = leader?.membership ?? Membership()
    for node in nodes where node.actors != nil && members[id: node.id] != nil {
      let (hash, range) = try inspect(node, turns: Int(100 + revision / 50))
      hashes[node.id] = (hash.hash, hash.compactRevision)
      try require(
        hash.header.revision == revision, .determinism,
        "\(node.id) is at \(hash.header.revision), the model at \(revision)")
      let rows = range.kvs.map(Model.row)
      try require(
        rows == oracle.model.rows(from: 0, to: options.keys, at: revision), .determinism,
        "\(node.id) holds \(rows)")
    }
    let compact = oracle.model.compactRevision
    let values = hashes.keys.sorted().compactMap { hashes[$0] }
    for value in values.dropFirst() {
      try require(
        value == values[0], .determinism,
        "members differ at revision \(revision), compacted at \(compact): \(hashes)")
    }
  }

  /// Asks a member for the checksum of its history, as other members do, and for all its keys, as a client.
  private func inspect(
    _ node: MemberNode, turns: Int
  ) throws(Violation) -> (Etcdserverpb_HashKVResponse, Etcdserverpb_RangeResponse) {
    var (hash, rows): (Etcdserverpb_HashKVResponse?, Etcdserverpb_RangeResponse?)
    let hashRequest = UInt64.max
    node.actors?.server.inbox.send(
      .forwarded(
        ForwardedRead(request: hashRequest, read: .hashKV(revision: 0), demand: .nothing)))
    let rangeCall = makeCall(.inspection, on: node)
    let range = Etcdserverpb_RangeRequest.with {
      $0.key = .init(Model.name(0))
      $0.rangeEnd = .init(Model.name(options.keys))
      $0.serializable = true
    }
    send(rangeCall, "/etcdserverpb.KV/Range", range, to: node)
    // A hash takes a slice for every few hundred revisions, and a turn to go on after each.
    for _ in 0..<turns {
      node.clock.set(now)
      node.actors?.loop.runTurn()
      node.actors?.storeThread.runTurn()
      for thread in node.actors?.readerThreads ?? [] { thread.runTurn() }
      for output in node.outbox.take() {
        switch output {
        case .compactionPause: node.actors?.store.inbox.send(.compactionPauseEnded)
        case .answerPeer(hashRequest, .message(let message)):
          hash = try? Etcdserverpb_HashKVResponse(serializedBytes: message)
        case .received(let call, let message) where call === rangeCall:
          rows = try? Etcdserverpb_RangeResponse(serializedBytes: message)
        default: break
        }
      }
      if let hash, let rows { return (hash, rows) }
    }
    throw Violation(
      .liveness, "\(node.id) gives no \(hash == nil ? "hash" : "keys") in \(turns) turns")
  }

  func describeNodes() -> String {
    nodes.map { node in
      guard let status = node.actors?.raft.status else {
        return "\(node.id) \(node.isRemoved ? "removed" : "down")"
      }
      let store = node.actors?.store.status
      return "\(node.id) \(status.role) term \(status.term) leader \(status.leader) commit "
        + "\(status.commit) last \(status.lastIndex) applied \(store?.applied ?? 0) "
        + "\(node.membership.confState.voters) \(node.membership.confState.learners)"
    }.joined(separator: "\n")
  }
}
