import ApusBase
import ApusScheduling
import StoreActor

/// Admission control for writes: decides which ones enter the log now, and queues the others by client.
///
/// The log is written, sent and applied in order, so every write and every linearizable read waits
/// for all that is ahead of it there. Writes beyond the ``WriteWindow`` therefore wait here, where a
/// small one can pass another client's megabytes. One client may fill the window only while no
/// other is active.
struct WriteAdmission: ~Copyable {
  struct Write {
    let id: UInt64
    let entry: Bytes
    /// The entry's bytes, plus the cost of a transaction's further operations.
    let cost: Int

    init(id: UInt64, entry: Bytes, operations: Int = 1) {
      self.id = id
      self.entry = entry
      cost = entry.count + max(0, operations - 1) * Limits.operationCost
    }
  }

  /// The writes of one client, or of all together.
  fileprivate final class Account {
    /// Admitted and not yet applied.
    var inFlight = (writes: 0, cost: 0)
    var queuedBytes = 0
  }

  /// An admitted write's place in the window. The place is free again when the permit is released,
  /// whether the write was applied, refused, timed out or lost with a leader.
  final class Permit {
    let admittedAt: Instant
    fileprivate let cost: Int
    private let total: Account
    private let client: Account?

    fileprivate init(cost: Int, total: Account, client: Account?, now: Instant) {
      (self.cost, self.total, self.client, admittedAt) = (cost, total, client, now)
      count(1)
    }

    deinit { count(-1) }

    private func count(_ sign: Int) {
      total.inFlight.cost += sign * cost
      client?.inFlight.writes += sign
      client?.inFlight.cost += sign * cost
    }
  }

  var window: WriteWindow
  private let total = Account()
  /// The small writes that have passed a full window. A fair queue alone would make each of them
  /// wait for one large write of every other client, and hundreds of connections count as hundreds.
  private let reserve = Account()
  private var accounts: [ClientIdentity: Account] = [:]
  /// Writes arrive connection by connection, so this saves most lookups.
  private var latest: (client: ClientIdentity, account: Account)?
  private var queue = FairQueue<ClientIdentity, (write: Write, account: Account)>(
    quantum: Limits.writeQuantum)
  private var lastClient: ClientIdentity?
  /// Until then, more than one client counts as active.
  private var contestedUntil = Instant.zero
  private var hasQueuedSinceTick = false

  init(window: WriteWindow) { self.window = window }

  var hasQueued: Bool { !queue.isEmpty }

  func queuedBytes(of client: ClientIdentity) -> Int { accounts[client]?.queuedBytes ?? 0 }

  /// Notes a request that the writes of other clients would delay.
  mutating func noteRequest(of client: ClientIdentity, now: Instant) {
    guard client != lastClient else { return }
    if lastClient != nil { contestedUntil = now + Limits.clientActivity }
    lastClient = client
  }

  /// - Returns: nil if the write must be queued or refused.
  mutating func admit(_ write: Write, of client: ClientIdentity, now: Instant) -> Permit? {
    noteRequest(of: client, now: now)
    let (account, room) = (account(of: client), room(now: now))
    guard account.queuedBytes == 0, room.admits(account) else { return nil }
    if total.inFlight.cost < room.total {
      return Permit(cost: write.cost, total: total, client: account, now: now)
    }
    guard window.adapts, write.cost <= Limits.writeQuantum,
      reserve.inFlight.cost < window.queueBytes / Limits.sharesPerQueue
    else { return nil }
    return Permit(cost: write.cost, total: reserve, client: account, now: now)
  }

  /// The member's own writes, and further steps of a call, count in the window but never wait.
  func admitAtOnce(bytes: Int, now: Instant) -> Permit {
    Permit(cost: bytes, total: total, client: nil, now: now)
  }

  mutating func enqueue(_ write: Write, of client: ClientIdentity) {
    let account = account(of: client)
    account.queuedBytes += write.entry.count
    queue.append((write, account), cost: max(write.cost, Limits.operationCost), of: client)
    hasQueuedSinceTick = true
  }

  /// Admits the queued write whose turn it is, if there is room for one.
  mutating func admitNext(now: Instant) -> (write: Write, permit: Permit)? {
    let room = room(now: now)
    guard total.inFlight.cost < room.total,
      let (write, account) = queue.popFirst(where: { room.admits($0.account) })?.element
    else { return nil }
    account.queuedBytes -= write.entry.count
    return (write, Permit(cost: write.cost, total: total, client: account, now: now))
  }

  mutating func applied(_ permit: Permit, now: Instant) {
    window.applied(
      cost: max(permit.cost, Limits.operationCost), took: now - permit.admittedAt, now: now)
  }

  /// Forgets idle clients.
  ///
  /// - Returns: whether the window has delayed writes since the last tick, and could grow if the
  ///   round trip were known.
  mutating func tick() -> Bool {
    if !accounts.isEmpty {
      accounts = accounts.filter { $0.value.inFlight.writes > 0 || $0.value.queuedBytes > 0 }
      latest = nil
    }
    defer { hasQueuedSinceTick = hasQueued }
    return hasQueuedSinceTick && window.adapts
  }

  private mutating func account(of client: ClientIdentity) -> Account {
    if let latest, latest.client == client { return latest.account }
    let account = accounts[client] ?? Account()
    accounts[client] = account
    latest = (client, account)
    return account
  }

  private struct Room {
    let total: Int
    let perClient: Int

    /// A client's first write is admitted whatever it costs.
    func admits(_ account: Account) -> Bool {
      let (writes, cost) = account.inFlight
      return writes == 0 || max(cost, writes * Limits.operationCost) < perClient
    }
  }

  private func room(now: Instant) -> Room {
    let network = window.networkBytes(now: now)
    return Room(
      total: window.queueBytes + network,
      perClient: now < contestedUntil ? window.queueBytes / Limits.sharesPerQueue + network : .max)
  }
}
