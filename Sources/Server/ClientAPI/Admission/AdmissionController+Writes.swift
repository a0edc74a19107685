import ApusBase
import ApusScheduling
import RaftActor
import StoreActor

/// The writes that are in the log, and those that wait to enter it.
///
/// The log is written, sent and applied in order, so every write and every linearizable read waits
/// for all that is ahead of it there. Writes beyond the ``WriteWindow`` therefore wait here, where a
/// small one can pass another client's megabytes, and where they can still be refused.
struct WriteStage: ~Copyable {
  fileprivate var window: WriteWindow
  fileprivate let inFlight = Budget()
  /// The small writes that have passed a full window. A fair queue alone would make each of them
  /// wait for one large write of every other client, and hundreds of connections count as hundreds.
  fileprivate let reserve = Budget(limit: Limits.writeQueueBytes / Limits.sharesPerQueue)
  /// One reserve for each kind of urgent write, so that a flood of one kind delays no other.
  fileprivate var urgent: [InternalRequestEnvelope.Kind: Budget] = [:]
  fileprivate var queue = FairQueue<ClientIdentity, PendingWrite>(quantum: Limits.writeQuantum)
  fileprivate var accounts: [ClientIdentity: WriteAccount] = [:]
  /// Writes arrive connection by connection, so this saves most lookups.
  fileprivate var latest: (client: ClientIdentity, account: WriteAccount)?
  fileprivate var lastClient: ClientIdentity?
  /// Until then, more than one client counts as active.
  fileprivate var contestedUntil = Instant.zero
  fileprivate var hasQueuedSinceTick = false
  /// When any write last ran out of time although others were being applied.
  fileprivate var lastMissedAt = Instant.zero
  fileprivate var lastApplied = (at: Instant.zero, admittedAt: Instant.zero)

  init(window: WriteWindow) { self.window = window }
}

extension InternalRequestEnvelope.Kind {
  /// These writes free space or keep sessions alive, so delaying them makes an overload worse.
  fileprivate var isUrgent: Bool {
    switch self {
    case .compaction, .leaseGrant, .leaseRevoke, .alarm: true
    default: false
    }
  }
}

extension AdmissionController {
  enum WriteDecision {
    /// The write's stage says whether to propose it now.
    case accepted(PendingWrite)
    case refused(Refusal)
  }

  enum Dequeued {
    case admitted(PendingWrite)
    /// It would miss its deadline because of the writes ahead of it.
    case refused(id: UInt64)
    /// Nothing was applied while it waited, as without a quorum.
    case timedOut(id: UInt64)
  }

  // MARK: - Arrival

  /// Notes a request that the writes of other clients would delay.
  func noteRequest(of client: ClientIdentity, now: Instant) {
    guard client != writes.lastClient else { return }
    if writes.lastClient != nil { writes.contestedUntil = now + Limits.clientActivity }
    writes.lastClient = client
  }

  func admitWrite(
    _ kind: InternalRequestEnvelope.Kind, id: UInt64, bytes: Int, operations: Int,
    of client: ClientIdentity, deadline: Instant, now: Instant
  ) -> WriteDecision {
    noteRequest(of: client, now: now)
    let urgent = kind.isUrgent && bytes <= Limits.writeQuantum ? reserve(for: kind) : nil
    guard urgent != nil || queueMemoryLeft > 0 else { return .refused(.memoryFull) }
    let account = account(of: client)
    let write = PendingWrite(
      id: id, bytes: bytes, operations: operations, account: urgent == nil ? account : nil,
      memory: settings.memory.queued, now: now, deadline: deadline)
    if let urgent {
      write.admit(to: urgent, charging: write.fairCost, now: now)
    } else if account.hasQueued || !admitIfThereIsRoom(write, of: client, account, now: now) {
      if let refusal = refusalToQueue(write, account) { return .refused(refusal) }
      write.enqueue(bytes: bytes)
      writes.queue.append(write, cost: write.fairCost, of: client)
      writes.hasQueuedSinceTick = true
    }
    return .accepted(write)
  }

  /// Whether a write that cannot be queued may be proposed; see ``admitAtOnce(id:bytes:deadline:now:)``.
  func allowsAtOnce(_ kind: InternalRequestEnvelope.Kind, bytes: Int) -> Bool {
    if kind.isUrgent { return !settings.memory.queued.isExhausted }
    return !isApplyLagging && queueMemoryLeft > 0 && (!isStoreFull || bytes <= Limits.writeQuantum)
  }

  /// The member's own writes, and further steps of a call, count in the window but never wait.
  func admitAtOnce(id: UInt64, bytes: Int, deadline: Instant, now: Instant) -> PendingWrite {
    let write = PendingWrite(
      id: id, bytes: bytes, account: nil, memory: settings.memory.queued, now: now,
      deadline: deadline)
    // A steady flow of them would keep a reduced window shut.
    let window = writes.window.reducedBytes == nil ? writes.inFlight : writes.reserve
    write.admit(to: window, charging: bytes, now: now)
    return write
  }

  private func admitIfThereIsRoom(
    _ write: PendingWrite, of client: ClientIdentity, _ account: WriteAccount, now: Instant
  ) -> Bool {
    let room = room(now: now)
    guard account.inFlight.used < room.perClient else { return false }
    if writes.inFlight.used < room.total {
      admitToWindow(write, now: now)
      return true
    }
    guard writes.window.adapts, write.isSmall, !writes.reserve.isExhausted,
      writes.window.reducedBytes == nil || account.inFlight.used == 0
    else { return false }
    write.admit(to: writes.reserve, charging: write.cost, now: now)
    return true
  }

  private func admitToWindow(_ write: PendingWrite, now: Instant) {
    let isAlone = writes.inFlight.used == 0 && writes.window.reducedBytes != nil
    write.admit(to: writes.inFlight, charging: write.cost, isAlone: isAlone, now: now)
  }

  private func refusalToQueue(_ write: PendingWrite, _ account: WriteAccount) -> Refusal? {
    guard hasRoomInQueue(holding: account.queuedBytes.used) else { return .writeQueueFull }
    if !account.hasQueued { account.forgetOverload() }
    let serviceTime = writes.window.serviceTime.estimate
    return account.refuses(timeout: write.timeout, serviceTime: serviceTime) ? .tooLate : nil
  }

  /// - Returns: nil if the reserve is used up, so that the write is treated like any other.
  private func reserve(for kind: InternalRequestEnvelope.Kind) -> Budget? {
    let reserve = writes.urgent[kind] ?? Budget(limit: writes.reserve.limit)
    writes.urgent[kind] = reserve
    return reserve.isExhausted || settings.memory.queued.isExhausted ? nil : reserve
  }

  private func account(of client: ClientIdentity) -> WriteAccount {
    if let latest = writes.latest, latest.client == client { return latest.account }
    let account = writes.accounts[client] ?? WriteAccount()
    writes.accounts[client] = account
    writes.latest = (client, account)
    return account
  }

  /// A write is admitted while less than this is in flight, so the first one fits whatever it costs.
  /// One client may fill the window only while no other is active.
  private func room(now: Instant) -> (total: Int, perClient: Int) {
    guard !isApplyLagging, !isStoreFull else { return (0, 0) }
    let (queue, network) = (writes.window.queueBytes, writes.window.networkBytes(now: now))
    let share = max(1, queue / Limits.sharesPerQueue)
    let window = queue + network
    return (
      min(min(window, max(1, spaceLeft)), writes.window.reducedBytes ?? .max),
      now < writes.contestedUntil ? share + network : .max
    )
  }

  // MARK: - The queue

  var hasQueuedWrites: Bool { !writes.queue.isEmpty }

  func hasQueuedWrites(of client: ClientIdentity) -> Bool { writes.queue.contains(client) }

  /// Takes out the next write for which there is room, or no time left.
  ///
  /// - Parameter evenIfFull: look for late writes, and for small ones that fit into the reserve,
  ///   although the window is full. That visits every client.
  func dequeueWrite(now: Instant, evenIfFull: Bool) -> Dequeued? {
    let (room, serviceTime, lastMissedAt) = (
      room(now: now), writes.window.serviceTime, writes.lastMissedAt
    )
    let hasRoom = writes.inFlight.used < room.total
    let mayPass = evenIfFull && writes.window.adapts && writes.window.reducedBytes == nil
    let reserveLeft = mayPass ? writes.reserve.available : 0
    func isReady(_ write: PendingWrite) -> Bool {
      guard let account = write.account, account.inFlight.used < room.perClient else {
        return false
      }
      // New writes queue behind their client's earlier ones. So a steady client that had to wait
      // once would never use the reserve again, unless its whole queue is moved there.
      return hasRoom || write.isSmall && account.queuedBytes.used <= reserveLeft
    }
    func isLate(_ write: PendingWrite) -> Bool {
      // Under proven overload a quarter of the time stays spare, because the estimate knows neither
      // jitter nor the way to the client. Clients with one write each can prove it only together.
      let isOverloaded =
        write.wasFirstInQueue && lastMissedAt > write.arrivedAt
        || write.account?.isOverloaded(for: write.timeout) == true
      return isOverloaded
        && write.hasUsed(
          quarters: 3, by: min(now + serviceTime.estimate, now + (now - write.arrivedAt)))
        || serviceTime.isTooLate(arrivedAt: write.arrivedAt, deadline: write.deadline, now: now)
    }
    while hasRoom || evenIfFull,
      let write = writes.queue.popFirst(
        where: isReady,
        orVoid: { $0.stage == .ended || isLate($0) })?.element
    {
      guard write.stage == .queued else { continue }
      if isLate(write) {
        missed(write, now: now)
        return writes.lastApplied.at > write.arrivedAt
          ? .refused(id: write.id) : .timedOut(id: write.id)
      }
      write.account?.served(write, now: now)
      if hasRoom {
        admitToWindow(write, now: now)
      } else {
        write.admit(to: writes.reserve, charging: write.cost, now: now)
      }
      return .admitted(write)
    }
    return nil
  }

  /// The client of a write that was queued has gone. After a long wait that is a missed deadline,
  /// because the client's clock started before the request arrived here.
  func abandoned(_ write: PendingWrite, now: Instant) {
    if write.hasUsed(quarters: 2, by: now) { missed(write, now: now) }
  }

  private func missed(_ write: PendingWrite, now: Instant) {
    guard writes.lastApplied.at > write.arrivedAt else { return }
    writes.lastMissedAt = now
    write.account?.missed(write, now: now)
  }

  // MARK: - Measurements

  var lastWriteAppliedAt: Instant { writes.lastApplied.at }
  var lastAppliedWriteAdmittedAt: Instant { writes.lastApplied.admittedAt }

  func applied(_ write: PendingWrite, now: Instant) {
    guard write.admittedAt <= now else { return }
    writes.lastApplied = (now, write.admittedAt)
    writes.window.applied(
      cost: write.cost, admittedAt: write.admittedAt, timeout: write.timeout,
      wasAlone: write.wasAlone, index: appliedIndex, now: now)
  }

  func measured(roundTrip: Duration, now: Instant) {
    writes.window.measured(roundTrip: roundTrip, now: now)
  }

  /// The route to a quorum has changed, and deadlines that the election cost show no overload.
  func leaderChanged() {
    writes.window.forgetRoundTrips()
    writes.lastMissedAt = .zero
    for account in writes.accounts.values { account.forgetOverload() }
  }

  /// Unanswered writes that were proposed up to this time are taken to be lost.
  ///
  /// A proposal can be lost without a change of leader: with a broken connection, or when the
  /// leader refuses it, which Raft does not report to a follower. But while earlier writes are still
  /// being applied, it is only slow, and admitting another window would make that worse.
  func lostThrough(now: Instant) -> Instant {
    let overdue = now - settings.electionTimeout
    guard writes.lastApplied.at > overdue else { return overdue }
    return min(overdue, writes.lastApplied.admittedAt - .nanoseconds(1))
  }

  func tickWrites(now: Instant) -> Bool {
    if !writes.accounts.isEmpty {
      writes.accounts = writes.accounts.filter { $0.value.inFlight.used > 0 || $0.value.hasQueued }
      writes.latest = nil
    }
    let hasDelayed = writes.hasQueuedSinceTick
    writes.hasQueuedSinceTick = hasQueuedWrites
    writes.window.tick(isDelayingWrites: hasDelayed, index: appliedIndex, now: now)
    return hasDelayed && writes.window.adapts
  }
}
