import ApusBase
import ApusScheduling
import RaftActor
import StoreActor

/// Limits the writes that are proposed but not yet applied, and shares that limit among clients.
///
/// The log is written, sent and applied in order, so every write and every linearizable read waits
/// for all that is ahead of it there. Writes beyond the ``WriteWindow`` therefore wait here, where a
/// small one can pass another client's megabytes, and where they can still be refused.
struct WindowPolicy: ~Copyable {
  final class Account {
    fileprivate let client: ClientIdentity?
    /// The memory of the client's waiting writes.
    let memory: Budget
    fileprivate var load = 0
    fileprivate var usedAtTick = 0

    fileprivate init(_ client: ClientIdentity?, _ member: MemberView) {
      self.client = client
      memory = Budget(within: member.settings.memory.queued)
    }
  }

  /// What the window knows of one write.
  struct Seat {
    var account: Account?
    /// Set for writes that free space, or serve leases and locks, whose delay makes an overload worse.
    var urgentKind: InternalRequestEnvelope.Kind?
    /// The entry's bytes, plus the cost of a transaction's further operations.
    var cost = 0
    /// The load in flight, and ``StoreStatus/appliedCost``, when the write was sent.
    fileprivate var sent = (load: 0, appliedCost: 0)
    fileprivate(set) var admittedAt = Instant.never
    fileprivate var isTaken = false

    /// Between clients, even the smallest write counts as one operation.
    var fairCost: Int { max(cost, Limits.operationCost) }
    var isSmall: Bool { cost <= Limits.writeQuantum }
  }

  /// The fair cost of all writes in flight.
  private var load = 0
  /// The cost of the clients' ordinary writes in flight, and of the small ones among them.
  private var inFlight = (all: 0, small: 0)
  var size: WriteWindow
  var areLinksCongested = false
  /// The cost of the writes that have entered since the last batch was sent.
  private var batchCost = 0
  private var queue = FairQueue<ClientIdentity?, Write>(quantum: Limits.writeQuantum)
  private var accounts: [ClientIdentity: Account] = [:]
  /// Writes arrive connection by connection, so this saves most lookups.
  private var latest: Account?
  /// One account for each kind of urgent write, so that a flood of one kind delays no other.
  private var urgent: [InternalRequestEnvelope.Kind: Account] = [:]
  private var ticks = 0
  private var busySince = Instant.zero
  private(set) var lastApplied = (at: Instant.zero, admittedAt: Instant.zero)
  private let member: MemberView

  init(_ member: MemberView) {
    self.member = member
    size = WriteWindow(fixedBytes: member.settings.writeWindowBytes)
  }

  mutating func account(of client: ClientIdentity) -> Account {
    if let latest, latest.client == client { return latest }
    let account = accounts[client] ?? addAccount(of: client)
    (latest, account.usedAtTick) = (account, ticks)
    return account
  }

  private mutating func addAccount(of client: ClientIdentity) -> Account {
    let account = Account(client, member)
    accounts[client] = account
    return account
  }

  func hasQueued(_ account: Account?) -> Bool { queue.contains(account?.client) }

  /// An urgent write that finds room in its kind's reserve is moved to that account. The steps
  /// of a lock change keys, so they must not overtake their client's queue.
  mutating func admitsAtOnce(_ write: Write) -> Bool {
    guard let account = write.seat.account else { return true }
    if let kind = write.seat.urgentKind, kind != .txn || !hasQueued(account) {
      let reserve = urgent[kind] ?? Account(nil, member)
      urgent[kind] = reserve
      if reserve.load < WriteWindow.reserveBytes {
        write.seat.account = reserve
        return true
      }
    }
    return !hasQueued(account) && room.fits(write) || queue.isEmpty && takesBurst
  }

  /// Beyond the window's fixed part, writes go out in portions, so that a slow link can stop them.
  private var linksTakeMore: Bool {
    !areLinksCongested && batchCost < WriteWindow.reserveBytes
      || member.storeStatus.membership.members.count < 2
  }

  private var takesBurst: Bool {
    guard linksTakeMore, inFlight.all < member.writableBytes else { return false }
    return size.keepsUp(oldestWait: member.now - max(busySince, lastApplied.admittedAt))
  }

  mutating func append(_ write: Write) {
    queue.append(write, cost: write.seat.fairCost, of: write.seat.account?.client)
  }

  mutating func next(evenIfFull: Bool) -> Write? {
    guard !queue.isEmpty else { return nil }
    let (room, bursts, size, now) = (room, takesBurst, size, member.now)
    guard room.forAny || bursts || evenIfFull else { return nil }
    return queue.popFirst(
      where: { room.fits($0) || bursts && size.keepsUp(oldestWait: now - $0.time.start) },
      dropping: { $0.state == .settled })?.element
  }

  private struct Room {
    let forAny: Bool
    /// A fair queue alone would make a small write wait for one large write of every other client.
    let forSmall: Bool
    let perClient: Int

    func fits(_ write: Write) -> Bool {
      (forAny || forSmall && write.seat.isSmall) && write.seat.account?.load ?? 0 < perClient
    }
  }

  /// The first write fits whatever it costs. One client may fill the window while no other is active.
  private var room: Room {
    var size = size
    if !linksTakeMore { size.timedOut() }
    return Room(
      forAny: inFlight.all < min(size.bytes, member.writableBytes),
      forSmall: inFlight.small < size.smallBytes && member.writableBytes > 0,
      perClient: member.hasSeveralClients ? size.shareBytes : .max)
  }

  mutating func enter(_ write: Write) {
    if load == 0 { busySince = member.now }
    (write.seat.admittedAt, write.seat.isTaken) = (member.now, true)
    batchCost += write.seat.cost
    count(write.seat, times: 1)
  }

  mutating func sent(_ write: Write) {
    (write.seat.sent, batchCost) = ((load, member.storeStatus.appliedCost), 0)
  }

  mutating func leave(_ write: Write) {
    if exchange(&write.seat.isTaken, with: false) { count(write.seat, times: -1) }
  }

  private mutating func count(_ seat: Seat, times: Int) {
    load += times * seat.fairCost
    seat.account?.load += times * seat.fairCost
    guard seat.account?.client != nil else { return }
    inFlight.all += times * seat.cost
    if seat.isSmall { inFlight.small += times * seat.cost }
  }

  mutating func applied(_ write: Write) {
    let seat = write.seat
    lastApplied = (member.now, max(lastApplied.admittedAt, seat.admittedAt))
    size.applied(
      cost: seat.cost, load: seat.sent.load,
      passed: member.storeStatus.appliedCost - seat.sent.appliedCost, admittedAt: seat.admittedAt,
      timeout: .nanoseconds(write.time.allowed), now: member.now)
  }

  /// A proposal can be lost without a change of leader: with a broken connection, or when the
  /// leader refuses it, which Raft does not report to a follower. But while earlier writes are still
  /// being applied, it is only slow, and admitting another window would make that worse.
  ///
  /// - Returns: if writes wait, the time up to which the unanswered ones are taken to be lost.
  mutating func tick() -> Instant? {
    latest = nil
    let idle = accounts.compactMap { $1.usedAtTick < ticks ? $0 : nil }
    ticks += 1
    for client in idle where isKnownUniquelyReferenced(&accounts[client]) {
      accounts[client] = nil
    }
    guard !queue.isEmpty else { return nil }
    let overdue = member.now - max(member.settings.electionTimeout, size.latency * 2)
    guard lastApplied.at > overdue else { return overdue }
    return min(overdue, lastApplied.admittedAt - .nanoseconds(1))
  }
}
