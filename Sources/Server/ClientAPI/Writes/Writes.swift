import ApusActors
import ApusBase
import ApusCompatibility
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// Turns requests into Raft entries, steps the ``WriteQueue`` and performs its effects.
final class Writes {
  typealias Kind = InternalRequestEnvelope.Kind
  typealias Step = (StoreReply.Outcome) -> Void

  // Exclusivity checks are off, because every write uses the queue. It calls nothing back.
  @exclusivity(unchecked) var queue: WriteQueue
  private let member: MemberView
  private let callers: Callers
  private let reads: Reads
  /// Writes that timed out after they were sent, and whose result is still of interest.
  private var timedOut: [UInt64: (since: Instant, step: Step)] = [:]

  init(_ member: MemberView, _ callers: Callers, _ reads: Reads) {
    self.member = member
    self.callers = callers
    self.reads = reads
    queue = WriteQueue(member)
  }

  // MARK: - Requests

  /// Records a request that may write keys.
  ///
  /// - Returns: its write, if the request may go to its service now. Nil if it was refused, or if it
  ///   waits behind earlier writes to its keys until ``flush()`` returns it.
  func arrived(_ call: Call, _ message: UnsafeRawBufferPointer) -> Write? {
    let write = call.write ?? queue.add(for: call)
    if queue.arrived(write, of: call, message) { return write }
    if call.hasQueuedReadsAhead { member.metrics.clients.countHeldReads(1, of: call.clientName) }
    return nil
  }

  /// If the write has not reached the window, later writes to its keys must wait behind it.
  func keepOrder(of write: Write, _ call: Call, _ message: UnsafeRawBufferPointer) {
    guard case .waiting(let obstacle) = write.state, obstacle < .window else { return }
    let keys = WrittenKeys(call.method, Bytes(message))
    queue.keepOrder(of: write, keys, connection: call.connectionID)
  }

  /// The call's request has turned out to write no keys.
  func withdraw(_ call: Call) { if let write = call.write { queue.settle(write) } }

  /// Proposes a client's request on its behalf. ``Services`` has made its encoding canonical.
  ///
  /// - Parameters:
  ///   - txn: what it writes. It is needed only if a prefix quota may concern it.
  ///   - takesSpace: whether the request is refused under the NOSPACE alarm.
  ///   - operations: how many operations the store may have to apply.
  ///   - step: receives the result instead of the call, exactly once, even if the call has ended.
  ///   - onLateResult: runs if the request is applied after `step` was told of a timeout.
  func propose(
    _ kind: Kind, _ message: UnsafeRawBufferPointer, for call: Call, writing txn: Txn? = nil,
    takesSpace: Bool = false, operations: Int = 1, then step: Step? = nil, onLateResult: Step? = nil
  ) throws {
    let caller = try callers.caller(of: call)
    let write = call.write.flatMap { $0.waiter == nil ? $0 : nil } ?? queue.add(for: call)
    write.bytes = entry(kind, message, id: write.id, by: caller)
    call.remember(entry: write.bytes)
    try checkSize(of: write)
    write.waiter = step.map { .detachedStep(call, $0) } ?? .call(call)
    write.onLateResult = onLateResult
    write.seat.cost = write.bytes.count + max(0, operations - 1) * Limits.operationCost
    if kind.isUrgent || kind == .txn && call.method != .txn, write.seat.isSmall {
      write.seat.urgentKind = kind
    }
    guard
      call.upload != nil || member.settings.memory.admits(isUrgent: write.seat.urgentKind != nil)
    else { return queue.fail(write, .refused(.memoryFull)) }
    if txn != nil || kind == .leaseGrant || member.isUnderSpaceAlarm {
      write.quota = QuotaRequest.ifNeeded(
        txn, grantsLease: kind == .leaseGrant, takesSpace: takesSpace,
        checksLogin: outlastsLogin(kind), by: caller, at: member)
    }
    let client = ClientIdentity(caller, call.connectionNumber)
    member.noteRequest(of: client)
    queue.submit(write, of: client)
  }

  func propose(_ kind: Kind, _ payload: Bytes, for call: Call, takesSpace: Bool = false) throws {
    try payload.withUnsafeBytes { try propose(kind, $0, for: call, takesSpace: takesSpace) }
  }

  /// Proposes a request of a service or of the member, which waits for no quota and no window.
  ///
  /// - Parameters:
  ///   - caller: the user on whose behalf it is proposed. By default, the member itself.
  ///   - call: the request is not sent after this call has ended.
  ///   - sendBy: nor is it sent after this time.
  ///   - step: runs exactly once, even if the call has ended.
  func propose(
    _ kind: Kind, _ payload: Bytes, caller: AuthCaller = .anonymous, asStepOf call: Call? = nil,
    sendBy: Instant = .never, then step: @escaping Step
  ) throws(EtcdError) {
    let isSmall = payload.count <= Limits.writeQuantum
    guard member.settings.memory.admits(isUrgent: kind.isUrgent),
      kind.isUrgent || member.writableBytes > 0 || isSmall && !member.isApplyLagging
    else { throw .tooManyRequests }
    let write = queue.add(for: call)
    write.bytes = payload.withUnsafeBytes { entry(kind, $0, id: write.id, by: caller) }
    try checkSize(of: write)
    (write.waiter, write.time.sendBy) = (.detachedStep(call, step), min(sendBy, write.time.sendBy))
    queue.submit(write, of: nil)
  }

  /// Proposes member attributes or the cluster version in a form that every release of etcd reads.
  func propose(
    _ kind: Kind, _ payload: Bytes, with legacy: LegacyRequest, then step: @escaping Step
  ) {
    let write = queue.add(for: nil)
    write.bytes = legacy.entry(id: write.id, repeating: kind, payload)
    write.waiter = .step(nil, step)
    queue.submit(write, of: nil)
  }

  private func entry(
    _ kind: Kind, _ message: UnsafeRawBufferPointer, id: UInt64, by caller: AuthCaller
  ) -> Bytes {
    assert(kind.schema?.isCanonical(message) ?? true, "etcd may read this \(kind) differently")
    return InternalRequestEnvelope.wrap(
      field: kind.rawValue, payload: message, requestID: id, username: caller.name.bytes,
      authRevision: caller.revisionInLog(under: member.storeStatus.rules))
  }

  private func checkSize(of write: Write) throws(EtcdError) {
    guard write.bytes.count > member.settings.maxRequestBytes else { return }
    queue.settle(write)
    throw .requestTooLarge
  }

  // MARK: - Results

  /// - Returns: the waiter for this result; nil if `id` is not a write's.
  func applied(_ id: UInt64) -> Waiter? {
    if let write = queue.writes[id] { return queue.applied(write) }
    return timedOut.isEmpty ? nil : timedOut.removeValue(forKey: id).map { .step(nil, $0.step) }
  }

  func dropped(_ id: UInt64, _ error: EtcdError) {
    if let write = queue.writes[id] { queue.settle(write)?.answer(.failure(error)) }
  }

  func returned(_ ids: [UInt64]) {
    if queue.returned(ids) { member.host.raft.send(.resumeProposals(id: member.ids.next())) }
  }

  // MARK: - Effects

  /// Sends all writes that may go, as one batch.
  ///
  /// - Returns: a request to serve first, so that its write joins the batch. The caller then
  ///   flushes again.
  func flush() -> UnblockedRequest? {
    // The process may have been paused since the time was cached.
    if queue.writes.count > 0 { member.refreshTime() }
    repeat {
      repeat { queue.poll() } while performEffects()
      if let request = queue.takeUnblocked() { return request }
      let batch = queue.takeBatch()
      if !batch.isEmpty {
        member.host.raft.send(.propose(ids: batch.map(\.id), payloads: batch.map(\.bytes)))
      }
    } while performEffects()
    return nil
  }

  /// One heartbeat interval has passed.
  func tick() {
    queue.tick()
    performEffects()
    // The log keeps the order of this member's proposals, so no result follows that of a later one.
    timedOut = timedOut.filter { $1.since >= queue.window.lastApplied.admittedAt }
  }

  /// - Returns: whether there were effects. They may have freed the window, or submitted writes.
  @discardableResult @inline(__always) private func performEffects() -> Bool {
    guard queue.effects.count > 0 else { return false }
    performEachEffect()
    return true
  }

  private func performEachEffect() {
    while let effect = queue.effects.popFirst() {
      switch effect {
      case .receive(let call): call.widenWindow()
      case .catchUp(let write): catchUp(write)
      case .throttled(let call): call.throttle()
      case .held(let call): member.metrics.clients.countHeldWrite(of: call.clientName)
      case .failed(_, let waiter, .error(let error), _): waiter.answer(.failure(error))
      case .failed(_, .call(let call), .refused(let refusal), _): call.refuseWrite(refusal)
      case .failed(_, let waiter, .refused, _): waiter.answer(.failure(.tooManyRequests))
      case .failed(let write, let waiter, .timedOut, let wasSent):
        timeOut(write, waiter, wasSent: wasSent)
      }
    }
  }

  private func timeOut(_ write: Write, _ waiter: Waiter, wasSent: Bool) {
    if wasSent, let step = write.onLateResult { timedOut[write.id] = (member.now, step) }
    // The requests that an HTTP/1.1 client has pipelined behind this one are just as late.
    if !wasSent, let connection = waiter.origin?.connection, connection.halfClosedAt != nil {
      connection.shutdown(now: member.now)
    }
    member.metrics.server.proposalsFailed.increment()
    waiter.answer(.failure(member.timeoutCause.error(startedAt: write.time.start)))
  }

  /// Whether some members apply this request even if users or roles change meanwhile. For the others
  /// to agree, the entry must waive that check, so the login is verified after a linearizable read.
  private func outlastsLogin(_ kind: Kind) -> Bool {
    member.isUnderSpaceAlarm && [.deleteRange, .txn, .leaseRevoke].contains(kind)
      && member.storeStatus.auth.isEnabled
      && member.storeStatus.rules.acceptsOutdatedLoginsUnderAlarm
  }

  /// Reads the sizes of the write's keys, and checks its caller and the alarm as of that read.
  private func catchUp(_ write: Write) {
    guard let call = write.call else { return }
    let keys = write.quota?.txn?.sizedKeys ?? []
    if write.place != nil { call.rpc.weigh(call.answerWeight) }
    var (kind, caller): (StoreRead.Kind, AuthCaller?) = (.valueSizes(keys), nil)
    if let request = write.quota, let txn = request.txn, !request.caller.isAnonymous,
      txn.needsLeaseCheck(for: request.caller, at: member)
    {
      (kind, caller) = (.valueSizesIfPermitted(txn), AuthCaller(established: request.caller.name))
    }
    reads.read(kind, asOf: call, caller: caller) { [self] outcome in
      guard let request = write.quota else { return }
      member.refreshStatus()
      do {
        switch outcome {
        case .failure(let error): throw error
        case .message(let sizes): request.sizes = ValueSizes.decode(sizes, of: keys)
        }
        (request.caller, request.needsCatchUp) = (try callers.caller(of: call), false)
        try request.checkPermissions(at: member)
        try resubmit(write, request)
      } catch {
        queue.fail(write, .error(error as? EtcdError ?? .invalidAuthToken))
      }
    }
  }

  /// Under the NOSPACE alarm every member would refuse the write when applying it, and the attempt
  /// would only use up more of a nearly full disk. But quotas must still be definable, and an
  /// exception in the state machine would make etcd members and older releases diverge. So one batch
  /// clears the alarms, writes, and raises them again. If a failover cuts the batch short, the next
  /// write that does not fit raises the alarm.
  private func resubmit(_ write: Write, _ request: QuotaRequest) throws {
    // An entry names the revision of the users, and is refused if that is outdated.
    if case .request(let old) = try EntryPayload(write.bytes), let kind = old.kind {
      var caller = request.caller
      if outlastsLogin(kind), caller.revision >= member.storeStatus.auth.revision {
        caller.revision = .max
      }
      write.bytes = write.bytes[old.payload].withUnsafeBytes {
        entry(kind, $0, id: write.id, by: caller)
      }
      write.call?.remember(entry: write.bytes)
    }
    guard request.takesSpace, member.isUnderSpaceAlarm else { return queue.caughtUp(write) }
    let alarms = member.storeStatus.alarms
    // In etcd before 3.6, clearing one kind of alarm also lifts the other.
    guard request.txn?.onlySetsQuotas == true, alarms.allSatisfy({ $0.kind == .nospace }) else {
      throw EtcdError.noSpace
    }
    // This write must not overtake them, and behind them it would miss the batch.
    guard !queue.window.hasQueued(write.seat.account) else { throw EtcdError.tooManyRequests }
    func setAlarms(_ action: Etcdserverpb_AlarmRequest.AlarmAction) throws {
      for alarm in alarms {
        var request = Etcdserverpb_AlarmRequest()
        (request.action, request.memberID, request.alarm) = (action, alarm.member, .nospace)
        try propose(.alarm, try request.serializedBytes()) { _ in }
      }
    }
    defer { try? setAlarms(.activate) }
    try setAlarms(.deactivate)
    queue.submit(write, of: nil)
  }
}

extension InternalRequestEnvelope.Kind {
  fileprivate var isUrgent: Bool {
    switch self {
    case .compaction, .leaseGrant, .leaseRevoke, .alarm: true
    default: false
    }
  }
}
