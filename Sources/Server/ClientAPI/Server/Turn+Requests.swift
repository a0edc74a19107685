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

/// How services send requests to Raft and the store. A result goes either straight to a call
/// (`for:`) or to a continuation (`then:`).
extension Turn {
  // MARK: - Writes

  /// Proposes a client's request on its behalf, without encoding it again.
  ///
  /// - Parameter takesSpace: whether the request is refused under the NOSPACE alarm.
  /// - Parameter operations: how many operations the store may have to apply.
  func propose(
    _ kind: InternalRequestEnvelope.Kind, _ message: UnsafeRawBufferPointer, for call: Call,
    takesSpace: Bool = false, operations: Int = 1
  ) throws {
    // The client may have left while an earlier step of the call waited for a leader.
    guard !call.isOver else { return }
    let caller = try caller(of: call)
    if takesSpace, isUnderSpaceAlarm { return proposeUnderAlarm(kind, Bytes(message), for: call) }
    let id = ids.next()
    let entry = InternalRequestEnvelope.wrap(
      field: kind.rawValue, payload: message, requestID: id, username: caller.name.bytes,
      authRevision: caller.revisionInLog(under: storeStatus.rules))
    call.remember(entry: entry)
    guard entry.count <= settings.maxRequestBytes else { throw EtcdError.requestTooLarge }
    switch admission.admitWrite(
      kind, id: id, entry: entry, operations: operations,
      of: ClientIdentity(caller, call.connectionNumber),
      deadline: min(deadline, call.deadline ?? .never), now: now)
    {
    case .refused(let refusal): refuseWrite(call, refusal)
    case .accepted(let write):
      waiting.add(id, .call(call), bytes: entry.count, write: write, now: now, deadline: deadline)
      guard write.stage == .queued else { return propose(entry, id) }
      call.pendingID = id
      metrics.clients.countHeldWrite(of: call.clientName(caller))
    }
  }

  func propose(
    _ kind: InternalRequestEnvelope.Kind, _ payload: Bytes, for call: Call, takesSpace: Bool = false
  ) throws {
    try payload.withUnsafeBytes {
      try propose(kind, $0, for: call, takesSpace: takesSpace)
    }
  }

  /// Proposes a request of a service or of the member. It bypasses the clients' admission queues.
  ///
  /// - Parameter caller: the user on whose behalf it is proposed. By default, the member itself.
  func propose(
    _ kind: InternalRequestEnvelope.Kind, _ payload: Bytes, caller: AuthCaller = .anonymous,
    asStepOf call: Call? = nil, then step: @escaping (StoreReply.Outcome) -> Void
  ) throws(EtcdError) {
    let id = ids.next()
    let entry = InternalRequestEnvelope.wrap(
      kind, payload: payload, requestID: id, username: caller.name.bytes,
      authRevision: caller.revisionInLog(under: storeStatus.rules))
    guard entry.count <= settings.maxRequestBytes else { throw .requestTooLarge }
    guard admission.allowsAtOnce(kind, bytes: entry.count) else { throw .tooManyRequests }
    expect(id, .detachedStep(call, step), bytes: entry.count, isLimited: true)
    propose(entry, id)
  }

  /// Proposes a v2 request, which etcd before 3.6 uses for member attributes and the cluster
  /// version.
  func propose(_ request: LegacyRequest, then step: @escaping (StoreReply.Outcome) -> Void) {
    var request = request
    request.id = ids.next()
    expect(request.id, then: step)
    propose(request.encoded(), request.id)
  }

  private func propose(_ entry: Bytes, _ id: UInt64) {
    proposals.ids.append(id)
    proposals.payloads.append(entry)
  }

  /// Proposes a write again that has provably not been applied, if its caller still waits. A client
  /// that has given up may have sent a newer write, which the old one should not overwrite.
  func proposeAgain(_ lost: LostProposal) {
    guard let waiter = waiting[lost.id] else { return }
    if let call = waiter.origin, call.isOver || call.deadline ?? .never <= now {
      return timeOut(lost.id)
    }
    propose(lost.payload, lost.id)
  }

  private func refuseWrite(_ call: Call, _ refusal: Refusal) {
    metrics.clients.countRefusedWrite(of: call.clientName)
    call.wasShed = true
    call.finish(refusal.status)
  }

  func releaseWindowOfLostWrites() {
    guard admission.hasQueuedWrites else { return }
    waiting.releaseWindow(proposedThrough: admission.lostThrough(now: now))
  }

  /// Proposes the queued writes for which there is room, and ends those that have no time left.
  func dequeueWrites(evenIfFull: Bool) {
    while let next = admission.dequeueWrite(now: now, evenIfFull: evenIfFull) {
      switch next {
      case .admitted(let id, let entry): propose(entry, id)
      case .refused(let id):
        if let call = waiting.take(id)?.waiter.call { refuseWrite(call, .tooLate) }
      case .timedOut(let id): timeOut(id)
      }
    }
  }

  // MARK: - Reads

  /// Starts a read whose result is the call's response. Once it runs, only the client's deadline
  /// limits its duration.
  func read(_ kind: StoreRead.Kind, _ freshness: Freshness, for call: Call) throws {
    let read = begin(kind, freshness, caller: try caller(of: call), .call(call), isLimited: false)
    send(read, freshness)
    call.pendingID = read.id
  }

  /// Starts a read whose result goes to `step`.
  ///
  /// - Parameter call: the call that waits for it, if any.
  /// - Parameter caller: the user whose permissions apply. Nil for the member's own, unchecked
  ///   reads.
  /// - Parameter isLimited: whether the request timeout applies.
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
    // `readRounds` limits how long any linearizable read waits to begin. A long range may then take longer.
    let hasDeadline = freshness == .leases || isLimited
    waiting.add(read.id, waiter, now: now, deadline: hasDeadline ? deadline : nil)
    return read
  }

  func send(_ read: StoreRead, _ freshness: Freshness) {
    switch freshness {
    case .local: reads.local.append(read)
    case .linearizable: readRounds.add(read, now: now)
    case .leases:
      // With authentication enabled, the permission to renew a lease depends on its keys.
      if case .leaseKeepAlive = read.kind, !storeStatus.auth.isEnabled {
        reads.renewals.append(read)
      } else {
        reads.ofLeases.append(read)
      }
    }
  }

  /// Runs `step` once this member has applied every entry that was committed when the call arrived.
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
    if let time = readRounds.askedNoEarlierThan(id: id) { leaderConfirmedAt = time }
    if let askedAt = readRounds.askedAt(id: id) {
      admission.measured(roundTrip: now - askedAt, now: now)
    }
    let ready = readRounds.confirmed(id: id) { waiting.contains($0) }
    guard !ready.isEmpty else { return }
    store.send(.read(ready, atLeast: state.index))
    readRounds.sent(ready, atLeast: state.index, applied: storeStatus.applied, now: now)
  }

  /// Abandons a request whose call has ended. A proposed write still loads the cluster, so it keeps
  /// counting towards the in-flight limit.
  func giveUp(_ id: UInt64) {
    guard waiting.contains(id) else { return }
    if let write = waiting.write(id) {
      admission.abandoned(write, now: now)
      if write.stage == .proposed { return }
    }
    _ = withdraw(id)
  }

  /// Removes a request that has no answer yet.
  private func withdraw(_ id: UInt64) -> WaitingCalls.Entry? {
    guard let entry = waiting.take(id) else { return nil }
    // Cancellations must not overflow the inbox of a store that hangs. Only a paced read, whose call
    // has an observer, would never end by itself.
    if entry.write == nil, entry.waiter.call?.observer != nil || !store.isBacklogged { endRead(id) }
    return entry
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

  /// Registers `call` for the result of request `id`, without a timeout.
  func expect(_ id: UInt64, for call: Call) {
    waiting.add(id, .call(call), now: now, deadline: nil)
  }

  /// Registers `step` for the result of the proposal `id`.
  ///
  /// - Parameter bytes: the size of its Raft entry.
  /// - Parameter isLimited: whether the request timeout applies.
  func expect(
    _ id: UInt64, for call: Call? = nil, bytes: Int = 0, isLimited: Bool = true,
    then step: @escaping (StoreReply.Outcome) -> Void
  ) {
    expect(id, .step(call, step), bytes: bytes, isLimited: isLimited)
  }

  private func expect(_ id: UInt64, _ waiter: Waiter, bytes: Int, isLimited: Bool) {
    waiting.add(
      id, waiter, bytes: bytes,
      write: admission.admitAtOnce(id: id, bytes: bytes, deadline: deadline, now: now), now: now,
      deadline: isLimited ? deadline : nil)
  }

  // MARK: - Answers

  func answer(_ reply: StoreReply) {
    guard let entry = waiting.take(reply.id) else { return }
    if let write = entry.write { admission.applied(write, now: now) }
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
    metrics.clients.countLongRead(bytes: bytes, of: call.clientName)
  }

  func fail(_ id: UInt64, _ error: EtcdError) {
    waiting.take(id)?.waiter.answer(.failure(error))
  }

  /// Turns an applied write into a long read. It no longer times out, and is cancelled with its
  /// call.
  func deferred(_ id: UInt64) {
    guard let waiter = waiting[id] else { return endRead(id) }
    guard let call = waiter.call else { return }
    if let write = waiting.write(id) { admission.applied(write, now: now) }
    waiting.keepAsRead(id)
    if call.isOver { giveUp(id) } else { call.pendingID = id }
  }

  // MARK: - Time

  /// One heartbeat interval has passed.
  func tick() {
    if readRounds.wantsRetry(now: now, leaderChanged: false) {
      metrics.server.slowReadIndexes.increment()
      retryReadRound()
      log.warn(
        "waiting for ReadIndex response took too long, retrying",
        ("sent-request-id", readRounds.lastID), ("retry-timeout", ReadCoordinator.retryInterval))
    }
    answerOverdueRenewals()
    answerOverdueBatches()
    quotas.tick()
    dequeueWrites(evenIfFull: true)
    expire()
    if admission.tick(now: now) || shouldConfirmLeadership { askForReadRound() }
    if hasReadLocally || storeStatus.watch.watchers > 0 { raft.send(.observed) }
    hasReadLocally = false
  }

  /// A ReadIndex round takes the same route as a write, but waits neither behind the log nor for a
  /// disk. The rounds of clients' reads serve as well, so this asks for one only if there is none.
  private func askForReadRound() {
    if leader != 0, readRounds.isIdle { read(.nothing, .linearizable) { _ in } }
  }

  /// Fails what has waited too long.
  private func expire() {
    for id in waiting.expired(now: now) { timeOut(id) }
    for read in readRounds.unapplied(applied: storeStatus.applied, now: now) { timeOut(read.id) }
    let reads = readRounds.expired(now: now)
    if !reads.isEmpty { metrics.server.readIndexesFailed.increment() }
    for read in reads {
      fail(read.id, timeoutCause.error(startedAt: now - settings.requestTimeout))
    }
  }

  private func timeOut(_ id: UInt64) {
    guard let entry = withdraw(id) else { return }
    if entry.isWrite { metrics.server.proposalsFailed.increment() }
    entry.waiter.answer(.failure(timeoutCause.error(startedAt: entry.startedAt)))
  }

  /// Fails calls whose client deadline has passed. A write's outcome is then unknown, so it must
  /// not get a status that the client treats as safe to retry.
  func endOverdue() {
    for (id, call, isWrite) in waiting.overdue(now: now) {
      call.fail(isWrite ? .timeout : .deadlineExceeded)
      // A client's write that is in the log stays until it is applied, or until `expire`.
      if isWrite, case .call? = waiting[id] { continue }
      _ = waiting.take(id)
    }
  }
}
