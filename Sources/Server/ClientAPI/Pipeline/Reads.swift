import ApusActors
import ApusBase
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

/// Sends reads to the store, linearizable ones after a ReadIndex round. A result goes either straight
/// to a call (`for:`) or to a continuation (`then:`).
final class Reads {
  private let member: MemberView
  private let callers: Callers
  private let store: StoreBatches
  private let pending: PendingRequests
  // Exclusivity checks are off, because most reads use it. No access runs a waiter.
  @exclusivity(unchecked) private var rounds: ReadCoordinator
  /// When the last confirmed ReadIndex round was asked for. No newer leader existed at that time.
  var leaderConfirmedAt: Instant?
  /// The store has applied every entry that was committed before this time.
  private var caughtUpTo = Instant.zero

  init(
    _ member: MemberView, _ callers: Callers, _ store: StoreBatches, _ pending: PendingRequests
  ) {
    self.member = member
    self.callers = callers
    self.store = store
    self.pending = pending
    rounds = ReadCoordinator(giveUpAfter: member.settings.requestTimeout)
  }

  /// Starts a read whose result is the call's response. Once it runs, only the client's deadline
  /// limits its duration.
  @inline(__always)
  func read(_ kind: consuming StoreRead.Kind, _ freshness: Freshness, for call: Call) throws {
    let caller = try callers.caller(of: call)
    let id = register(.call(call), freshness, caller: caller, isLimited: false)
    call.pendingID = id
    call.begin(freshness == .linearizable ? member.confirmationStep : .read, at: member.now)
    var read = StoreRead(id: id, kind: kind, caller: caller, connection: call.connectionNumber)
    read.account = call.account
    send(read, freshness)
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
    let id = register(waiter, freshness, caller: caller, isLimited: isLimited)
    var read = StoreRead(id: id, kind: kind, caller: caller)
    (read.connection, read.account) = (waiter.call?.connectionNumber ?? 0, waiter.call?.account)
    return read
  }

  /// - Returns: the ID under which the waiter gets its result.
  @inline(__always)
  private func register(
    _ waiter: Waiter, _ freshness: Freshness, caller: AuthCaller?, isLimited: Bool
  ) -> UInt64 {
    let (id, connection) = (member.ids.next(), waiter.call?.connectionNumber ?? 0)
    if caller != nil { member.noteRequest(of: ClientIdentity(caller, connection)) }
    // `rounds` limits how long any linearizable read waits to begin. A long range may then take longer.
    let hasDeadline = freshness == .leases || isLimited
    pending.waiting.add(id, waiter, now: member.now, deadline: hasDeadline ? member.deadline : nil)
    return id
  }

  func send(_ read: consuming StoreRead, _ freshness: Freshness) {
    switch freshness {
    case .local: store.localReads.append(read)
    case .linearizable: rounds.add(read, now: member.now)
    case .leases: store.leaseReads.append(read)
    }
  }

  /// Starts a read that sees every entry that was committed when the call arrived.
  /// Calls that have waited behind each other thus share one ReadIndex round.
  func read(
    _ kind: StoreRead.Kind, asOf call: Call, caller: AuthCaller? = nil,
    then step: @escaping (StoreReply.Outcome) -> Void
  ) {
    let (now, isCovered) = (member.now, call.startedAt < caughtUpTo)
    call.begin(.catchUp)
    read(kind, isCovered ? .local : .linearizable, caller: caller) { outcome in
      if !isCovered, case .message = outcome { self.caughtUpTo = max(self.caughtUpTo, now) }
      step(outcome)
    }
  }

  /// Runs `step` once this member has applied every entry that was committed when the call arrived.
  func catchUp(for call: Call, then step: @escaping () throws -> Void) {
    read(.nothing, asOf: call) { outcome in
      if case .failure(let error) = outcome { return call.fail(error) }
      self.member.refreshStatus()
      call.begin(.serve)
      call.attempt(step)
    }
  }

  // MARK: - ReadIndex rounds

  func flush() {
    guard rounds.wantsRound else { return }
    let id = member.ids.next()
    rounds.begin(id: id, now: member.now)
    member.host.raft.send(.readIndex(id: id))
  }

  /// Raft has confirmed that these reads may be served at an index.
  func confirmed(_ state: RaftCore.ReadState) {
    let id = state.requestID
    if let time = rounds.askedNoEarlierThan(id: id) { leaderConfirmedAt = time }
    let ready = rounds.confirmed(id: id) { id in
      guard let waiter = pending.waiting[id] else { return false }
      if case .call(let call) = waiter { call.begin(.read, at: member.now) }
      return true
    }
    guard !ready.isEmpty else { return }
    member.host.store.send(.read(ready, atLeast: state.index))
    rounds.sent(ready, atLeast: state.index, applied: member.storeStatus.applied, now: member.now)
  }

  /// The leader has changed or is gone, so the unconfirmed reads now wait for something else.
  func updateSteps() {
    for read in rounds.unconfirmed {
      if case .call(let call) = pending.waiting[read.id] { call.begin(member.confirmationStep) }
    }
  }

  /// Reads that were asked of the old leader are asked of the new one.
  func leaderChanged() {
    if rounds.wantsRetry(now: member.now, leaderChanged: true) { retryRound() }
  }

  /// Asks for the confirmation of a round again, under a new id.
  private func retryRound() {
    let id = member.ids.next()
    rounds.retry(id: id, now: member.now)
    member.host.raft.send(.readIndex(id: id))
  }

  /// Confirms the leadership. The rounds of clients' reads serve as well, so none is added to those.
  func askForRound() {
    if member.leader != 0, rounds.isIdle { read(.nothing, .linearizable) { _ in } }
  }

  /// Repeats a slow round, and fails the reads that have waited too long.
  func tick() {
    if rounds.wantsRetry(now: member.now, leaderChanged: false) {
      member.metrics.server.slowReadIndexes.increment()
      retryRound()
      member.log.warn(
        "waiting for ReadIndex response took too long, retrying",
        ("sent-request-id", rounds.lastID), ("retry-timeout", ReadCoordinator.retryInterval))
    }
    // The store does not report when it begins a read, so this wait is measured in whole ticks.
    for id in rounds.lagging(applied: member.storeStatus.applied) {
      pending.waiting[id]?.call?.times.charge(member.isHeldByWAL ? .disk : .lag, until: member.now)
    }
    if member.raftStatus.isWALStalled, member.isHeldByWAL {
      for read in rounds.unconfirmed { pending.waiting[read.id]?.call?.chargeTickToDisk() }
    }
    for read in rounds.unapplied(applied: member.storeStatus.applied, now: member.now) {
      pending.timeOut(read.id)
    }
    let reads = rounds.expired(now: member.now)
    if !reads.isEmpty { member.metrics.server.readIndexesFailed.increment() }
    for read in reads {
      pending.fail(
        read.id, member.timeoutCause.error(startedAt: member.now - member.settings.requestTimeout))
    }
  }
}
