import ApusActors
import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import RaftActor
import StoreActor

/// How recent a read has to be.
enum Freshness {
  /// What this member has now.
  case local
  /// Everything that the cluster had decided when the call arrived.
  case linearizable
  /// What a leader knows of leases, with everything applied that is committed.
  case leases
}

/// Requests of services. An answer goes to a call as it is (`for:`), or to a further step of the service (`then`).
extension Turn {
  // MARK: - Writes

  /// Puts a client's request into the log as it came, in the client's name.
  ///
  /// - Parameters:
  ///   - takesSpace: it is refused under the NOSPACE alarm.
  ///   - operations: how many the store may have to apply.
  func propose(
    _ kind: InternalRequestEnvelope.Kind, _ message: UnsafeRawBufferPointer, for call: Call,
    takesSpace: Bool = false, operations: Int = 1
  ) throws {
    let caller = try caller(of: call)
    if takesSpace, isUnderSpaceAlarm { return proposeUnderAlarm(kind, Bytes(message), for: call) }
    try refuseBacklog()
    let id = ids.next()
    let entry = InternalRequestEnvelope.wrap(
      field: kind.rawValue, payload: message, requestID: id, username: caller.name.bytes,
      authRevision: caller.revisionInLog(under: storeStatus.rules))
    call.remember(entry: entry)
    guard entry.count <= settings.maxRequestBytes else { throw EtcdError.requestTooLarge }
    let client = ClientIdentity(caller, call.connectionNumber)
    let write = WriteAdmission.Write(id: id, entry: entry, operations: operations)
    let permit = admission.admit(write, of: client, now: now)
    if permit != nil {
      propose(entry, id)
    } else {
      guard hasRoomInQueue(holding: admission.queuedBytes(of: client)) else {
        return refuseFullQueue(call, of: caller)
      }
      admission.enqueue(write, of: client)
      metrics.clients.countHeldWrite(of: call.clientName(caller))
    }
    waiting.add(
      id, .call(call), bytes: entry.count, isWrite: true, permit: permit, now: now,
      deadline: deadline)
  }

  func propose(
    _ kind: InternalRequestEnvelope.Kind, _ payload: Bytes, for call: Call, takesSpace: Bool = false
  ) throws {
    try payload.withUnsafeBytes {
      try propose(kind, $0, for: call, takesSpace: takesSpace)
    }
  }

  /// - Parameter caller: in whose name; the member's own if there is none.
  func propose(
    _ kind: InternalRequestEnvelope.Kind, _ payload: Bytes, caller: AuthCaller = .anonymous,
    then step: @escaping (StoreReply.Outcome) -> Void
  ) throws(EtcdError) {
    try refuseBacklog()
    let id = ids.next()
    let entry = InternalRequestEnvelope.wrap(
      kind, payload: payload, requestID: id, username: caller.name.bytes,
      authRevision: caller.revisionInLog(under: storeStatus.rules))
    guard entry.count <= settings.maxRequestBytes else { throw .requestTooLarge }
    add(entry, id, bytes: entry.count, then: step)
  }

  /// The form that etcd before 3.6 uses for its own matters.
  func propose(_ request: LegacyRequest, then step: @escaping (StoreReply.Outcome) -> Void) {
    var request = request
    request.id = ids.next()
    add(request.encoded(), request.id, bytes: 0, then: step)
  }

  /// What services and the member ask for in steps of their own waits for no client.
  private func add(
    _ entry: Bytes, _ id: UInt64, bytes: Int, then step: @escaping (StoreReply.Outcome) -> Void
  ) {
    expect(id, bytes: bytes, then: step)
    propose(entry, id)
  }

  private func propose(_ entry: Bytes, _ id: UInt64) {
    proposals.ids.append(id)
    proposals.payloads.append(entry)
  }

  private func refuseBacklog() throws(EtcdError) {
    guard !applyLag.refuses(commit: raftStatus.commit, applied: storeStatus.applied),
      queueMemoryLeft > 0
    else { throw .tooManyRequests }
  }

  /// However high its limit, a client's queue holds no more than it leaves for other clients.
  func hasRoomInQueue(holding bytes: Int) -> Bool {
    bytes < min(settings.clientQueueBytes, queueMemoryLeft)
  }

  private func refuseFullQueue(_ call: Call, of caller: AuthCaller) {
    metrics.clients.countRefusedWrite(of: call.clientName(caller))
    call.refuseFullQueue(of: "writes")
  }

  /// A proposal can be lost without a change of leader: with a broken connection, or when the
  /// leader refuses it, which Raft does not report to a follower. So a write that has had no answer
  /// for an election timeout no longer holds up the queued ones. If commits merely take that long,
  /// another window is admitted each time, up to the limits in `refuseBacklog`.
  func releaseWindowOfLostWrites() {
    guard admission.hasQueued else { return }
    waiting.releaseWindow(proposedThrough: now - settings.electionTimeout)
  }

  /// Lets as many into the log as there is room for.
  func admitQueuedWrites() {
    while let (write, permit) = admission.admitNext(now: now) {
      // Whoever has gone, or was told that it took too long, does not expect it any more.
      if waiting[write.id]?.call?.isOver == false {
        waiting.setPermit(permit, of: write.id)
        propose(write.entry, write.id)
      } else {
        _ = waiting.take(write.id)
      }
    }
  }

  // MARK: - Reads

  /// Reads for a client, who is told the answer as it is. However long that takes, it is the client's deadline that
  /// counts.
  @discardableResult
  func read(_ kind: StoreRead.Kind, _ freshness: Freshness, for call: Call) throws -> UInt64 {
    let read = begin(kind, freshness, caller: try caller(of: call), .call(call), isLimited: false)
    send(read, freshness)
    return read.id
  }

  /// - Parameters:
  ///   - call: whose client waits, if one does.
  ///   - caller: on whose behalf; nil = the member's own, which nobody has to allow.
  ///   - isLimited: whether a local read may take no longer than any request.
  @discardableResult
  func read(
    _ kind: StoreRead.Kind, _ freshness: Freshness, for call: Call? = nil,
    caller: AuthCaller? = nil, isLimited: Bool = true,
    then step: @escaping (StoreReply.Outcome) -> Void
  ) -> UInt64 {
    let read = begin(kind, freshness, caller: caller, .step(call, step), isLimited: isLimited)
    send(read, freshness)
    return read.id
  }

  func begin(
    _ kind: StoreRead.Kind, _ freshness: Freshness, caller: AuthCaller?, _ waiter: Waiter,
    isLimited: Bool
  ) -> StoreRead {
    var read = StoreRead(id: ids.next(), kind: kind, caller: caller)
    read.connection = waiter.call?.connectionNumber ?? 0
    if caller != nil {
      admission.noteRequest(of: ClientIdentity(caller, read.connection), now: now)
    }
    // A round has a time limit of its own; a long range may take longer than that.
    let hasDeadline = freshness == .leases || freshness == .local && isLimited
    waiting.add(read.id, waiter, now: now, deadline: hasDeadline ? deadline : nil)
    return read
  }

  func send(_ read: StoreRead, _ freshness: Freshness) {
    switch freshness {
    case .local: reads.local.append(read)
    case .linearizable: readRounds.add(read, now: now)
    case .leases:
      // With users, the right to renew depends on the lease's keys.
      if case .leaseKeepAlive = read.kind, !storeStatus.auth.isEnabled {
        reads.renewals.append(read)
      } else {
        reads.ofLeases.append(read)
      }
    }
  }

  /// Takes the next step of a call once this member has everything that the cluster had decided when it arrived.
  func catchUp(for call: Call, then step: @escaping () throws -> Void) {
    read(.nothing, .linearizable) { outcome in
      if case .failure(let error) = outcome { return call.fail(error) }
      self.refreshStatus()
      call.attempt(step)
    }
  }

  /// Raft has confirmed that these reads may be served at an index.
  func confirmed(_ state: RaftCore.ReadState) {
    let id = state.requestID
    stall.confirmed(id: id)
    if let askedAt = readRounds.askedAt(id: id) {
      admission.window.measured(roundTrip: now - askedAt, now: now)
    }
    let ready = readRounds.confirmed(id: id) { waiting.contains($0) }
    if !ready.isEmpty { store.send(.read(ready, atLeast: state.index)) }
  }

  /// Nobody waits for the answer any more.
  func giveUpRead(_ id: UInt64) {
    if waiting.take(id) != nil { endRead(id) }
  }

  /// Has the store drop a read and its memory. The store ignores an ID that it does not know yet,
  /// so this must not overtake the read.
  func endRead(_ id: UInt64) {
    sendUnconfirmedReads()
    store.send(.endRead(id: id))
  }

  /// Asks for the confirmation of a round again, under a new id.
  func retryReadRound() {
    let id = ids.next()
    readRounds.retry(id: id, now: now)
    raft.send(.readIndex(id: id))
  }

  // MARK: - What services send themselves

  /// Has the answer to `id` given to a call, however long it takes.
  func expect(_ id: UInt64, for call: Call) {
    waiting.add(id, .call(call), now: now, deadline: nil)
  }

  /// Goes on with the answer to a change that was, or will be, proposed under `id`.
  ///
  /// - Parameters:
  ///   - bytes: in the log.
  ///   - isLimited: whether it may take no longer than any request.
  func expect(
    _ id: UInt64, for call: Call? = nil, bytes: Int = 0, isLimited: Bool = true,
    then step: @escaping (StoreReply.Outcome) -> Void
  ) {
    waiting.add(
      id, .step(call, step), bytes: bytes, isWrite: true,
      permit: admission.admitAtOnce(bytes: bytes, now: now), now: now,
      deadline: isLimited ? deadline : nil)
  }

  // MARK: - Answers

  func answer(_ reply: StoreReply) {
    guard let entry = waiting.take(reply.id) else { return }
    if let permit = entry.permit { admission.applied(permit, now: now) }
    let waiter = entry.waiter
    switch (waiter, reply.outcome) {
    case (.call(let call), .message(let first)):
      if !reply.rest.isEmpty {
        countLongRead(bytes: reply.rest.reduce(first.count) { $0 + $1.count }, of: call)
      }
      call.reply(first, rest: reply.rest)
    case (_, .message(let first)) where !reply.rest.isEmpty:
      waiter.answer(.message(Bytes(joining: [first] + reply.rest)))
    default: waiter.answer(reply.outcome)
    }
  }

  func countLongRead(bytes: Int, of call: Call) {
    metrics.clients.countLongRead(bytes: bytes, of: clientName(of: call))
  }

  func clientName(of call: Call) -> String {
    call.clientName((try? caller(of: call)) ?? .anonymous)
  }

  func fail(_ id: UInt64, _ error: EtcdError) {
    waiting.take(id)?.waiter.answer(.failure(error))
  }

  /// What this id writes is applied; from here on it is a long read: no time limit of the member, and an end with its
  /// client.
  func deferred(_ id: UInt64) {
    guard let waiter = waiting[id] else { return endRead(id) }
    guard let call = waiter.call else { return }
    guard !call.isOver else { return giveUpRead(id) }
    waiting.keepWithoutDeadline(id)
    call.longRead = id
  }

  // MARK: - Time

  /// One heartbeat interval has passed.
  func tick() {
    stall.tick(now: now, id: ids.next())
    applyLag.tick(now: now, commit: raftStatus.commit, applied: storeStatus.applied)
    if readRounds.wantsRetry(now: now, leaderChanged: false) {
      metrics.server.slowReadIndexes.increment()
      retryReadRound()
      log.warn(
        "waiting for ReadIndex response took too long, retrying",
        ("sent-request-id", readRounds.lastID), ("retry-timeout", ReadCoordinator.retryInterval))
    }
    answerOverdueRenewals()
    answerOverdueBatches()
    expire()
    if admission.tick() { measureRoundTrip() }
    if hasReadLocally || storeStatus.watch.watchers > 0 { raft.send(.observed) }
    hasReadLocally = false
  }

  /// A ReadIndex round takes the same route as a write, but waits neither behind the log nor for a
  /// disk. The rounds of clients' reads serve as well, so this asks for one only if there is none.
  private func measureRoundTrip() {
    if leader != 0, readRounds.isIdle { read(.nothing, .linearizable) { _ in } }
  }

  /// Fails what has waited too long.
  private func expire() {
    for entry in waiting.expired(now: now) {
      if entry.isWrite { metrics.server.proposalsFailed.increment() }
      entry.waiter.answer(.failure(timeoutCause.error(startedAt: entry.startedAt)))
    }
    let reads = readRounds.expired(now: now)
    if !reads.isEmpty { metrics.server.readIndexesFailed.increment() }
    for read in reads {
      fail(read.id, timeoutCause.error(startedAt: now - settings.requestTimeout))
    }
  }

  /// Ends calls whose own deadline has passed. The outcome of a write is unknown then: its client must not be told so
  /// with a status that it takes as leave to send it again.
  func endOverdue() {
    for (id, call, isWrite) in waiting.overdue(now: now) {
      call.fail(isWrite ? .timeout : .deadlineExceeded)
      _ = waiting.take(id)
    }
  }
}
