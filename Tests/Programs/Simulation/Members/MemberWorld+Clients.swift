import ApusBase
import ApusClientAPI
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import SwiftProtobuf

// Clients that call the services of members, and what they must be told.

extension MemberWorld {
  func act(_ number: Int) {
    guard !clients[number].isWaiting else { return }
    let node = nodes[draw(0...nodes.count - 1)]
    guard node.actors != nil, node.pausedUntil <= now, !isQuiet else {
      queue.add(.client(number), at: now + UInt64(draw(10...500)) * World.millisecond)
      return
    }
    request(of: number, to: node)
  }

  /// Begins a client's next operation, which it gives up after `timeout`.
  func beginOperation(of number: Int, timeout: UInt64, sendsDeadline: Bool) {
    clients[number].operation += 1
    clients[number].isWaiting = true
    clients[number].since = now
    deadlines[number] = sendsDeadline ? now + timeout : nil
    queue.add(.timeout(number, operation: clients[number].operation), at: now + timeout)
  }

  func request(of number: Int, to node: MemberNode) {
    // Timeouts of every order of magnitude, from 4 microseconds on, end requests at every stage.
    let isHasty = !isHealing && chance(1, of: 6)
    let timeout =
      isHasty ? UInt64(1) << draw(12...28) : UInt64(draw(500...5000)) * World.millisecond
    beginOperation(of: number, timeout: timeout, sendsDeadline: chance(1, of: 2))
    if draw(1...100) <= options.readShare {
      read(on: node, number)
    } else if let lease = clients[number].leases.last, draw(1...200) <= options.leaseShare {
      renew(lease, on: node, for: number)
    } else {
      let command = Workload(options: options).makeCommand(
        &random, oracle.model, leases: &clients[number].leases)
      write(command, on: node, number, isLarge: !isHealing && chance(1, of: 5))
    }
    collect(node)
  }

  @discardableResult
  func write(_ command: Command, on node: MemberNode, _ client: Int, isLarge: Bool = false)
    -> SimulatedCall
  {
    trace.note(now, "client \(client) at \(node.id): \(command)")
    let (kind, body) = Workload.encode(command)
    let call = makeCall(.write(command, kind, body), on: node, client: client)
    calls[client] = call
    node.unproposed.append(call)
    let path = Workload.path(of: command)
    // Every other request has an unknown field, which must not reach the log.
    var sent = ProtobufWriter(appendingTo: body)
    sent.field(1000, call.operation % 2)
    if isLarge { announce(call, path, to: node) } else { send(call, path, sent.bytes, to: node) }
    return call
  }

  func renew(_ lease: LeaseID, on node: MemberNode, for number: Int) {
    let renewal = Etcdserverpb_LeaseKeepAliveRequest.with { $0.id = lease }
    call(.keepAlive(lease), "/etcdserverpb.Lease/LeaseKeepAlive", renewal, on: node, for: number)
  }

  private func read(on node: MemberNode, _ client: Int) {
    let from = draw(0...options.keys - 1)
    let to = draw(from + 1...options.keys)
    let newest = node.actors?.store.status.revision ?? 1
    let asked = chance(1, of: 3) ? max(1, newest - Int64(draw(-1...15))) : 0
    let isSerializable = chance(1, of: 4)
    let request = Etcdserverpb_RangeRequest.with {
      $0.key = .init(Model.name(from))
      $0.rangeEnd = .init(Model.name(to))
      $0.revision = asked
      $0.serializable = isSerializable
    }
    trace.note(now, "client \(client) reads at \(node.id)")
    call(
      .range(from: from, to: to, asked: asked, isLinearizable: !isSerializable),
      "/etcdserverpb.KV/Range", request, on: node, for: client)
  }

  // MARK: - Calls

  private func call(
    _ purpose: SimulatedCall.Purpose, _ path: String, _ message: some SwiftProtobuf.Message,
    on node: MemberNode, for client: Int
  ) {
    let call = makeCall(purpose, on: node, client: client)
    calls[client] = call
    send(call, path, message, to: node)
  }

  func makeCall(
    _ purpose: SimulatedCall.Purpose, on node: MemberNode, client: Int = -1
  ) -> SimulatedCall {
    let call = SimulatedCall(
      purpose, client: client, operation: client < 0 ? 0 : clients[client].operation,
      invokedAt: now, commitAtInvocation: oracle.highestCommit, node)
    call.deadline = deadlines[client]
    return call
  }

  func send(
    _ call: SimulatedCall, _ path: String, _ message: some SwiftProtobuf.Message,
    to node: MemberNode,
    isLast: Bool = true
  ) {
    do {
      send(call, path, try message.serializedBytes(), to: node, isLast: isLast)
    } catch {
      preconditionFailure("a request cannot be encoded: \(error)")
    }
  }

  func send(
    _ call: SimulatedCall, _ path: String, _ message: Bytes, to node: MemberNode,
    isLast: Bool = true
  ) {
    writeHistory.arrived(call)
    reach(call, path, at: node) { server, rpc in
      server.receive(message, on: rpc, isLast: isLast)
      call.writeID = rpc.writeID
    }
  }

  /// Runs `body` on the server's executor, after beginning the call there if it is new.
  func reach(
    _ call: SimulatedCall, _ path: String, at node: MemberNode,
    _ body: @escaping @Sendable (isolated ClientServer, ServerCall) -> Void
  ) {
    let connection = connection(of: call.client)
    let deadline = plant == .deadlinesIgnored ? nil : call.deadline.map { Instant(nanoseconds: $0) }
    node.onServer { server in
      let rpc =
        call.rpc ?? server.begin(path, deadline: deadline, connection: connection, owner: call)
      call.rpc = rpc
      body(server, rpc)
    }
  }

  /// The client has waited long enough. Some tell the server, some only look away.
  func giveUp(_ client: Int, _ operation: UInt64) {
    guard waits(client, operation) else { return }
    if let call = calls.removeValue(forKey: client), call.isUnsent || chance(1, of: 2) {
      cancel(call)
    }
    finish(client, operation)
  }

  func cancel(_ call: SimulatedCall) {
    guard call.isOpen else { return }
    call.isCancelled = true
    if plant == .cancelledWriteSent, case .write = call.purpose, !call.isUnsent { return }
    if plant == .abandonedChangeSent, case .membershipChange = call.purpose { return }
    call.node.onServer { server in if let rpc = call.rpc { server.cancel(rpc) } }
    collect(call.node)
  }

  /// The member's process is gone, and all connections to it.
  func forgetClients(of node: MemberNode) {
    for index in watchers.indices where watchers[index].node == node.slot {
      watchers[index].node = nil
      streams[index] = nil
    }
  }

  // MARK: - Answers

  /// A server puts a write into the log for the first time.
  func proposed(_ id: UInt64, _ entry: Bytes, by node: MemberNode) throws(Violation) {
    func isRequest(of call: SimulatedCall) -> Bool {
      guard case .write(_, let kind, let body) = call.purpose,
        case .request(let envelope) = try? EntryPayload(entry)
      else { return false }
      return kind == envelope.kind && entry[envelope.payload] == body[...]
    }
    // The gateway hides its calls, but the requests of JSON clients are all different.
    let position =
      node.unproposed.firstIndex { $0.writeID ?? $0.rpc?.writeID == id }
      ?? node.unproposed.firstIndex { $0.client < 0 && isRequest(of: $0) }
    guard let position else {
      return try require(
        noteOwnProposal(id, entry) || LockModel.request(in: entry) != nil, .clientAck,
        "\(node.id) proposes what no client has asked for")
    }
    let call = node.unproposed.remove(at: position)
    guard case .write(let command, _, _) = call.purpose, isRequest(of: call)
    else { throw Violation(.clientAck, "\(node.id) does not propose a request in canonical form") }
    call.request = id
    writeHistory.add(call, id: id, connection: connection(of: call.client))
    oracle.operations[id] = Operation(
      command: command, client: call.client, invokedAt: call.invokedAt,
      commitAtInvocation: call.commitAtInvocation)
  }

  func received(
    _ message: Bytes, by call: SimulatedCall, from node: MemberNode
  ) throws(Violation) {
    if node.isServingLearner { oracle.counts.learnerResponses += 1 }
    switch call.purpose {
    case .write(let command, _, _): try acknowledged(command, message, call, node)
    case .range: try checkRange(message, call, node)
    case .watch(let number):
      guard streams[number] === call else { return }
      guard let response = try? Etcdserverpb_WatchResponse(serializedBytes: message) else {
        throw Violation(.watch, "\(node.id) sends an unreadable watch response")
      }
      try take(response, watcher: number, node)
    case .keepAlive(let lease): try checkRenewal(message, of: lease, call, node)
    case .lock, .membershipChange, .inspection: break
    }
  }

  func ended(
    _ call: SimulatedCall, _ status: GRPCStatus, by node: MemberNode
  ) throws(Violation) {
    try require(
      !node.servesAsLearner || status.message != EtcdError.learnerUnsupported.message, .liveness,
      "the serving learner \(node.id) refuses a call")
    switch call.purpose {
    case .watch(let number):
      guard streams[number] === call else { return }
      streams[number] = nil
      watchers[number].node = nil
      return
    case .lock, .membershipChange: return call.end = (status, now)
    case .inspection: return
    default: break
    }
    call.end = (status, now)
    try require(
      status.hint == nil || status.message != EtcdError.tooManyRequests.message
        || call.request == nil,
      .clientAck, "\(node.id) refuses a write that it has proposed")
    node.unproposed.removeAll { $0 === call }
    if !status.isOK { try checkRefusal(call, status, node) }
    if status.isOK, isHealing { servedClients.insert(call.client) }
    finish(call.client, call.operation, after: status.isOK ? 0 : 50)
  }

  private func acknowledged(
    _ command: Command, _ message: Bytes, _ call: SimulatedCall, _ node: MemberNode
  ) throws(Violation) {
    let (revision, count) = Workload.decode(message, command)
    guard let request = call.request else {
      // It only reads: that needs no place in the log.
      try require(
        command.isReadOnly && revision >= oracle.revisions[Int(call.commitAtInvocation)],
        .clientAck, "\(node.id) acknowledges a write that it has not proposed: \(command)")
      return
    }
    try oracle.answered(
      request, succeeded: true, revision: revision, count: count, by: node.id,
      applied: node.actors?.store.status.applied ?? 0)
    oracle.counts.writes += 1
    if case .grant(let lease, let ttl) = command, waits(call.client, call.operation) {
      let until = call.invokedAt + UInt64(max(ttl, oracle.model.ttlMin)) * World.second
      oracle.leaseUntil[lease] = max(oracle.leaseUntil[lease] ?? 0, until)
      clients[call.client].leases.append(lease)
    }
  }

  /// Of a lease whose grant this client has seen acknowledged.
  private func checkRenewal(
    _ message: Bytes, of lease: LeaseID, _ call: SimulatedCall, _ node: MemberNode
  ) throws(Violation) {
    guard let answer = try? Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: message) else {
      throw Violation(.lease, "\(node.id) answers a renewal unreadably")
    }
    guard answer.ttl > 0 else {
      return try require(
        oracle.model.leases[lease] == nil, .lease, "\(node.id) says that lease \(lease) has ended")
    }
    oracle.leaseUntil[lease] = max(
      oracle.leaseUntil[lease] ?? 0, call.invokedAt + UInt64(answer.ttl) * World.second)
    oracle.counts.keepAlives += 1
  }

  /// Some errors say what became of a request; after the others it may have been applied or not.
  private func checkRefusal(
    _ call: SimulatedCall, _ status: GRPCStatus, _ node: MemberNode
  ) throws(Violation) {
    switch status.code {
    // A learner that refuses has not looked at the request.
    case _ where status.message == EtcdError.learnerUnsupported.message: return
    case .outOfRange, .notFound, .failedPrecondition, .invalidArgument: break
    default: return
    }
    switch call.purpose {
    case .write:
      guard let request = call.request else {
        throw Violation(.clientAck, "\(node.id) refuses a good write: \(status.message)")
      }
      try oracle.answered(
        request, succeeded: false, revision: 0, count: nil, by: node.id,
        applied: node.actors?.store.status.applied ?? 0)
    case .range(_, _, let asked, _):
      let isCompacted = status.message == EtcdError.compacted.message
      try require(
        asked > 0 && (isCompacted ? asked < oracle.model.compactRevision : true), .compaction,
        "\(node.id) refuses a read at \(asked): \(status.message)")
    default: break
    }
  }

  private func checkRange(
    _ message: Bytes, _ call: SimulatedCall, _ node: MemberNode
  ) throws(Violation) {
    guard case .range(let from, let to, let asked, let isLinearizable) = call.purpose else {
      return
    }
    guard let response = try? Etcdserverpb_RangeResponse(serializedBytes: message) else {
      throw Violation(.compaction, "\(node.id) answers a range unreadably")
    }
    let needed = oracle.revisions[Int(call.commitAtInvocation)]
    try require(
      !isLinearizable || response.header.revision >= needed, .linearizableRead,
      "\(node.id) reads at revision \(response.header.revision), committed was \(needed)")
    let revision = asked == 0 ? response.header.revision : asked
    let rows = response.kvs.map(Model.row)
    try require(
      rows == oracle.model.rows(from: from, to: to, at: revision), .compaction,
      "\(node.id) reads keys \(from)..<\(to) at \(revision) as \(rows)")
    oracle.counts.reads += 1
  }
}
