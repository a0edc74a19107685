import ApusBase
import ApusScheduling
import EtcdAPI
import StoreActor

/// A request that has waited behind earlier writes to its keys, and may now go to its service.
typealias UnblockedRequest = (call: Call, message: Bytes)

/// Holds every write of a client server from its arrival until its result (docs/flow-control.md).
///
/// Events go in and effects come out, as with `RaftCore`. ``Writes`` performs the effects. Only the
/// queue changes the state of a write. Its policies say whether a write may go on, keep those that
/// may not in a fair order, and are asked for the next one in each iteration of the loop.
struct WriteQueue: ~Copyable {
  enum Verdict {
    case go
    case wait(Write.Obstacle)
    case fail(Failure)
  }

  enum Failure {
    /// The deadline has passed, or the caller has left. etcd has errors for that.
    case timedOut
    case refused(Refusal)
    case error(EtcdError)
  }

  enum Effect {
    /// The client may send the rest of its request.
    case receive(Call)
    /// Answered by ``WriteQueue/caughtUp(_:)``.
    case catchUp(Write)
    /// The call has begun to wait for a write rate, or for the window.
    case throttled(Call), held(Call)
    case failed(Write, Waiter, Failure, wasSent: Bool)
  }

  var effects = FirstInFirstOut<Effect>()
  private(set) var writes = RequestTable<Write>()
  private(set) var uploads: UploadPolicy
  var window: WindowPolicy
  private var order = OrderPolicy()
  private var rates: RatePolicy
  private var quotas: QuotaPolicy
  private var outbox: Outbox
  private var lateness = Lateness()
  /// ``MemberView/windowStep`` at the last tick.
  private var windowStep = CallStep.window
  private let member: MemberView

  init(_ member: MemberView) {
    self.member = member
    uploads = UploadPolicy(member.settings)
    window = WindowPolicy(member)
    rates = RatePolicy(member)
    quotas = QuotaPolicy(member)
    outbox = Outbox(presence: CallerPresence(tickInterval: member.settings.tickInterval))
  }

  // MARK: - Arrival

  mutating func add(for call: Call?) -> Write {
    let write = Write(id: member.ids.next(), call: call, now: member.now)
    writes.insert(write, at: write.id)
    call?.write = write
    return write
  }

  /// The client has begun a request that exceeds its first HTTP/2 window.
  mutating func announced(_ call: Call, bytes: Int) {
    call.begin(.memory)
    uploads.append(add(for: call), bytes: bytes, connection: call.connectionID)
  }

  /// - Returns: whether the request may go to its service now.
  mutating func arrived(_ write: Write, of call: Call, _ message: UnsafeRawBufferPointer) -> Bool {
    guard let ticket = order.ticketIfBlocked(call, message) else {
      write.move(to: .waiting(.service))
      return true
    }
    write.bytes = Bytes(message)
    call.remember(write.bytes)
    write.seat.account = window.account(of: .connection(call.connectionNumber))
    if let share = ticket.share {
      guard share.hasRoom(for: call, isKeyBusy: true) else {
        fail(write, .refused(.shareFull))
        return false
      }
      throttle(write, in: share)
    } else if !call.hasQueuedReadsAhead {
      write.time.limit = member.deadline
    }
    if hold(write, for: .order) { order.issue(ticket, to: write) }
    return false
  }

  /// The request has been served, and is held up before the window.
  mutating func keepOrder(of write: Write, _ keys: WrittenKeys, connection: UInt64) {
    if !keys.isEmpty { order.issue(OrderPolicy.Ticket(keys, connection: connection), to: write) }
  }

  /// The write has its entry.
  ///
  /// - Parameter client: nil for the member's own writes, which never wait for the window.
  mutating func submit(_ write: Write, of client: ClientIdentity?) {
    if write.state == .arriving { write.move(to: .waiting(.service)) }
    write.seat.cost = max(write.seat.cost, write.bytes.count)
    write.seat.account = client.map { window.account(of: $0) }
    (write.time.start, write.time.limit) = (member.now, member.deadline)
    advance(write)
  }

  mutating func caughtUp(_ write: Write) {
    (write.time.start, write.time.limit) = (member.now, member.deadline)
    // Earlier writes get the room under a quota first.
    while let earlier = quotas.next() { advance(earlier) }
    advance(write)
  }

  // MARK: - Waiting

  private mutating func advance(_ write: Write) {
    switch write.quota.map({ verdict(on: write, $0) }) ?? .go {
    case .fail(let failure): fail(write, failure)
    case .wait(let obstacle):
      if obstacle == .rate, let share = write.quota?.share { throttle(write, in: share) }
      if hold(write, for: obstacle), obstacle == .catchUp { effects.append(.catchUp(write)) }
    case .go:
      // From here on, the queue of its client and the outbox keep the order.
      if write.ticket != nil { order.release(write) }
      if window.admitsAtOnce(write) {
        admit(write)
      } else if hold(write, for: .window), let call = write.call {
        window.append(write)
        effects.append(.held(call))
      }
      write.place = nil
    }
  }

  private mutating func verdict(on write: Write, _ request: QuotaRequest) -> Verdict {
    if request.needsCatchUp { return .wait(.catchUp) }
    let claims = request.claims(at: member)
    let verdict = rates.decide(write, request, claims)
    guard case .go = verdict else { return verdict }
    return quotas.decide(write, request, claims)
  }

  /// The write, and those behind it, count for a tenant and wait as long as their clients do.
  private mutating func throttle(_ first: Write, in share: TenantShare) {
    for write in [first] + order.unthrottledFollowers(of: first) {
      guard let call = write.call else { continue }
      (write.place, write.time.limit) = (TenantShare.Place(for: call, in: share), .never)
      write.memory = Permit(of: member.settings.memory.queued, bytes: write.memory.bytes)
      write.isOverflow = false
      effects.append(.throttled(call))
    }
  }

  /// Lets the write wait, or refuses it if its client has no memory left. A write whose memory was
  /// granted before is not refused.
  private mutating func hold(_ write: Write, for obstacle: Write.Obstacle) -> Bool {
    let isGranted = write.place != nil || write.call?.upload != nil
    let own = isGranted ? nil : write.seat.account?.memory
    if let own, write.memory.bytes == 0, !member.settings.hasRoomInQueue(holding: own.used) {
      fail(write, .refused(.writeQueueFull))
      return false
    }
    charge(write, to: own)
    write.move(to: .waiting(obstacle))
    write.call?.begin(obstacle == .window ? windowStep : CallStep(obstacle))
    return true
  }

  private func charge(_ write: Write, to account: Budget?) {
    write.memory = Permit(
      of: write.isOverflow ? nil : account ?? member.settings.memory.queued,
      bytes: write.bytes.count + Limits.callOverheadBytes)
  }

  private mutating func admit(_ write: Write) {
    charge(write, to: nil)
    window.enter(write)
    write.move(to: .waiting(.raft))
    outbox.append(write)
    if outbox.isSuspended { write.call?.begin(.election) }
  }

  /// Whether the write may take its turn. Otherwise it has failed.
  private mutating func isInTime(_ write: Write) -> Bool {
    if write.call?.isOver == true || write.time.deadline <= member.now {
      fail(write, .timedOut)
    } else if lateness.refuses(write.time, now: member.now) {
      fail(write, .refused(.tooLate))
    }
    return write.state != .settled
  }

  /// Lets the waiting writes go on, as far as their policies allow.
  ///
  /// - Parameter isTick: also look for small writes behind a full window, which visits all clients.
  mutating func poll(isTick: Bool = false) {
    while let next = uploads.next() {
      guard isInTime(next.write), let call = next.write.call else { continue }
      uploads.grant(next, to: call, now: member.now)
      effects.append(.receive(call))
    }
    while let write = quotas.next() ?? rates.next() { advance(write) }
    while let write = window.next(evenIfFull: isTick) {
      if isInTime(write) { admit(write) }
    }
  }

  /// Takes the next request that no longer waits behind an earlier write to its keys.
  mutating func takeUnblocked() -> UnblockedRequest? {
    while let write = order.next() {
      guard isInTime(write), let call = write.call else { continue }
      write.move(to: .waiting(.service))
      return (call, exchange(&write.bytes, with: []))
    }
    return nil
  }

  // MARK: - Raft

  /// Takes the writes that go to Raft now. Must be called in every iteration of the loop.
  mutating func takeBatch() -> [Write] {
    let (batch, abandoned) = outbox.take(now: member.now)
    for write in abandoned { fail(write, .timedOut) }
    let proposal = batch.last.flatMap { member.timeline?.proposed(endingWith: $0.id) }
    for write in batch {
      write.move(to: .sent)
      window.sent(write)
      guard let call = write.call else { continue }
      call.begin(.raft, at: member.now)
      call.proposal = proposal
    }
    return batch
  }

  /// Applies the rule for the callers of writes to a request that does not pass through this queue.
  func presence(of call: Call, hasWaited: Bool) -> CallerPresence.Verdict {
    outbox.presence.check(call, hasWaited: hasWaited, now: member.now)
  }

  /// Raft has not sent these writes, or has proved that they are lost.
  ///
  /// - Returns: whether Raft has to be asked to call for writes again.
  mutating func returned(_ ids: [UInt64]) -> Bool {
    let isFirst = !outbox.isSuspended
    if isFirst {
      outbox.suspend(sent: writes.filter { $0.state == .sent }.map(\.value))
      for (_, write) in writes.filter({ $0.state == .waiting(.raft) }) {
        write.call?.begin(.election)
      }
    }
    for case let write? in ids.map({ writes[$0] }) where write.state == .sent {
      write.move(to: .waiting(.raft))
      write.call?.begin(.election)
      outbox.returned(write)
    }
    return isFirst
  }

  mutating func resume() { for write in outbox.resume(now: member.now) { fail(write, .timedOut) } }

  /// Writes that were sent to the previous leader may never be answered, so they leave the window.
  mutating func leaderChanged() { releaseWindow(admittedThrough: member.now) }

  /// Without a leader, the writes that were sent wait for an election and not for their stage of Raft.
  func updateSteps() {
    let (old, new): (CallStep, CallStep) =
      member.leader == 0 ? (.raft, .election) : (.election, .raft)
    for (_, write) in writes.filter({ $0.state == .sent && $0.call?.times.current == old }) {
      write.call?.begin(new)
    }
  }

  private mutating func releaseWindow(admittedThrough time: Instant) {
    for (_, write) in writes.filter({ $0.seat.admittedAt <= time }) { window.leave(write) }
  }

  // MARK: - The end

  mutating func applied(_ write: Write) -> Waiter? {
    lateness.applied(admittedAt: write.seat.admittedAt, now: member.now)
    window.applied(write)
    return settle(write)
  }

  /// A sent write still loads the cluster, and a blocked one links the writes around it, so both stay.
  mutating func callEnded(_ write: Write) {
    if write.state != .sent, write.state != .waiting(.order) { fail(write, .timedOut) }
  }

  mutating func fail(_ write: Write, _ failure: Failure) {
    guard write.state != .settled else { return }
    if write.state == .waiting(.window) || write.state == .arriving && write.call?.upload == nil {
      lateness.gaveUp(write.time, now: member.now)
    }
    let (call, wasSent) = (write.call, write.state == .sent)
    // A write that a later one has overtaken was lost, and not slow.
    if wasSent, write.seat.admittedAt >= window.lastApplied.admittedAt { window.size.timedOut() }
    if let waiter = settle(write) ?? call.flatMap({ $0.isOver ? nil : .call($0) }) {
      effects.append(.failed(write, waiter, failure, wasSent: wasSent))
    }
  }

  /// Returns all that the write holds now, although a policy may refer to it until its turn.
  @discardableResult mutating func settle(_ write: Write) -> Waiter? {
    write.move(to: .settled)
    _ = writes.remove(write.id)
    if write.ticket != nil { order.release(write) }
    window.leave(write)
    write.memory.resize(to: 0)
    if let call = write.call.take(), call.write === write { call.write = nil }
    (write.bytes, write.quota, write.place) = ([], nil, nil)
    return write.waiter.take()
  }

  /// One heartbeat interval has passed.
  mutating func tick() {
    let now = member.now
    if member.isHeldByWAL {
      for (_, write) in writes.filter({ $0.state == .sent }) { write.call?.chargeTickToDisk() }
    }
    if case let step = member.windowStep, exchange(&windowStep, with: step) != step {
      for (_, write) in writes.filter({ $0.state == .waiting(.window) }) { write.call?.begin(step) }
    }
    for (write, error) in rates.tick() { fail(write, .error(error)) }
    for (_, write) in writes.filter({ $0.time.deadline <= now }) {
      switch write.state {
      // What holds these up has a timeout of its own.
      case .waiting(.order), .waiting(.service): break
      case .sent where now < write.time.limit:
        guard let call = write.waiter?.call, !call.isOver else { break }
        effects.append(.failed(write, .call(call), .error(.timeout), wasSent: true))
      default: fail(write, .timedOut)
      }
    }
    if let time = window.tick() { releaseWindow(admittedThrough: time) }
    for write in uploads.tick(now: now) { fail(write, .refused(.memoryFull)) }
    quotas.tick()
    outbox.tick(now: now)
    poll(isTick: true)
  }

  mutating func shutDown() { rates.isShuttingDown = true }
}
