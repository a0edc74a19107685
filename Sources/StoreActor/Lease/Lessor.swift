public import ApusBase
public import ApusStorage

/// All leases of the store: which exist, which keys hang on them and, on the leader, when they end.
///
/// Grants, revocations, attachments and checkpoints are replicated: every member applies the same
/// ones and reaches the same state. Deadlines exist on the leader only, between `promote` and
/// `demote`. Times are passed in; elsewhere a lease never ends by itself.
public struct Lessor: Sendable {
  /// In seconds.
  public static let ttlMax: Int64 = 9_000_000_000
  /// After a promotion no more leases than this fall due per second.
  public static let expiriesPerSecondMax: UInt64 = 750
  /// Up to this many leases may fall due together after a promotion.
  public static let unpacedLeasesMax = 1000

  private struct Lease: Sendable {
    let ttl: Int64
    let owner: Bytes
    /// An entry at or after its grant. Clients may use an ID again after a revocation.
    let knownSince: LogIndex
    var remainingTTL: Int64 = 0
    /// Heap entries with another number are void.
    var incarnation: UInt64
    var keys = SortedKeys()
    /// Meaningful on the leader only.
    var deadline: Instant = .never
    /// A checkpoint was handed out and not yet seen applied.
    var checkpointInFlight = false
    /// An entry in `checkpoints` stands for this lease.
    var checkpointIsScheduled = false
    /// Since it was granted, or since this member leads.
    var wasRenewed = false

    var isCheckpointed: Bool { remainingTTL > 0 || checkpointInFlight }
  }

  /// Shortest TTL granted, in seconds.
  public internal(set) var ttlMin: Int64
  /// An expired lease is reported again after this time.
  private let retryPeriod: Duration
  private let checkpointInterval: Duration?

  private var table: [LeaseID: Lease] = [:]
  private var leaseByKey: [Bytes: LeaseID] = [:]
  /// That stored keys name.
  public private(set) var missingLeases: Set<LeaseID> = []
  /// Of the IDs and TTLs of all leases; see ``TableDigests``.
  private(set) var digest: UInt32 = 0
  private(set) var owners = LeaseOwners()
  private var incarnations: UInt64 = 0
  /// Whether this member is the leader and keeps clocks.
  public private(set) var isPrimary = false
  /// Until this time, a deposed leader may still answer keepalives.
  private var predecessorRenewsUntil = Instant.zero
  /// One entry per lease, due no later than its deadline, or at the next retry if it has expired.
  private var deadlines = DeadlineHeap()
  private var checkpoints = DeadlineHeap()
  /// The seconds that leases had left when the current leader began a handover. They count only for
  /// its direct successor, so a member that forgets them in a restart merely lengthens those leases.
  private var forSuccessor: [LeaseID: Int64] = [:]

  /// - Parameters:
  ///   - ttlMin: seconds; the same on every member, see `ttlMin(electionTimeout:)`.
  ///   - retryPeriod: how long to wait for a revocation before an expired lease is reported again
  ///     (the request timeout).
  ///   - checkpointInterval: between checkpoints of a long lease; nil = none are due.
  public init(ttlMin: Int64, retryPeriod: Duration, checkpointInterval: Duration? = nil) {
    self.ttlMin = ttlMin
    self.retryPeriod = max(.nanoseconds(1), retryPeriod)
    self.checkpointInterval = checkpointInterval.map { max(.nanoseconds(1), $0) }
  }

  /// 1.5 election timeouts, in whole seconds rounded up.
  public static func ttlMin(electionTimeout: Duration) -> Int64 {
    (electionTimeout * 3 / 2).secondsRoundedUp
  }

  // MARK: Replicated operations

  public var count: Int { table.count }

  /// Ascending.
  public var leases: [LeaseID] { table.keys.sorted() }

  public func contains(_ id: LeaseID) -> Bool { table[id] != nil }

  /// Creates a lease with at least the minimal TTL.
  /// - Parameters:
  ///   - id: chosen by the proposer, never 0.
  ///   - ttl: seconds wanted.
  ///   - owner: see ``LeaseRecord/owner``.
  ///   - index: the entry that grants it.
  ///   - now: only used on the leader.
  /// - Returns: the record to store; its `ttl` is what was granted.
  /// - Throws: `notFound` for id 0, `ttlTooLarge`, `exists`.
  public mutating func grant(
    _ id: LeaseID, ttl: Int64, owner: Bytes = [], at index: LogIndex = 0, now: Instant
  ) throws(LeaseError) -> LeaseRecord {
    guard id != 0 else { throw .notFound }
    guard ttl <= Self.ttlMax else { throw .ttlTooLarge }
    guard table[id] == nil else { throw .exists }
    let granted = max(ttl, ttlMin)
    table[id] = makeLease(ttl: granted, owner: owner, at: index)
    digest &+= TableDigests.digest(lease: id, ttl: granted)
    if isPrimary {
      setDeadline(id, now + .seconds(granted))
      scheduleCheckpoint(id, now: now)
    }
    return LeaseRecord(id: id, ttl: granted, owner: owner)
  }

  /// Ends a lease. Its keys are detached; the caller deletes them.
  /// - Throws: `notFound`.
  public mutating func revoke(_ id: LeaseID) throws(LeaseError) -> LeaseRevocation {
    guard let lease = table.removeAndShrink(id) else { throw .notFound }
    digest &-= TableDigests.digest(lease: id, ttl: lease.ttl)
    forSuccessor[id] = nil
    owners.remove(lease.owner)
    let keys = lease.keys.all
    for key in keys { leaseByKey.removeAndShrink(key) }
    pruneHeaps()
    return LeaseRevocation(keys: keys, effect: .delete(id))
  }

  /// Ties a key to a lease, and loosens it from the one it hung on before.
  /// - Throws: `notFound`; then nothing has changed.
  public mutating func attach(_ key: Bytes, to id: LeaseID) throws(LeaseError) {
    guard table[id] != nil else { throw .notFound }
    if let before = leaseByKey[key] {
      if before == id { return }
      table[before]?.keys.remove(key)
    }
    leaseByKey[key] = id
    table[id]?.keys.insert(key)
  }

  /// Ties a stored key to its lease. One that is missing, in a store of etcd that lost it, ends nothing: the
  /// key stays, as in etcd.
  mutating func attach(restored key: Bytes, to id: LeaseID) {
    do throws(LeaseError) { try attach(key, to: id) } catch { missingLeases.insert(id) }
  }

  /// Loosens a key from its lease, if it has one: it was deleted or put without a lease.
  public mutating func detach(_ key: Bytes) {
    if let id = leaseByKey.removeAndShrink(key) { table[id]?.keys.remove(key) }
  }

  public func lease(ofKey key: Bytes) -> LeaseID? { leaseByKey[key] }

  /// Attached keys in byte order; nil if there is no such lease.
  public func keys(of id: LeaseID) -> [Bytes]? { table[id]?.keys.all }

  /// The attached keys without a copy; nil if there is no such lease.
  func sortedKeys(of id: LeaseID) -> SortedKeys? { table[id]?.keys }

  /// Applies a checkpoint: a new leader will start from `remainingTTL` seconds, or from the full TTL
  /// if that is 0. Deadlines that are running do not change.
  /// - Returns: the record to store if checkpoints are to be persistent; nil for an unknown lease,
  ///   which is no error.
  public mutating func checkpoint(_ id: LeaseID, remainingTTL: Int64) -> LeaseEffect? {
    guard let lease = table[id] else { return nil }
    let remaining = min(max(0, remainingTTL), lease.ttl)
    table[id]?.remainingTTL = remaining
    forSuccessor[id] = nil
    table[id]?.checkpointInFlight = false
    return .put(LeaseRecord(id: id, ttl: lease.ttl, remainingTTL: remaining, owner: lease.owner))
  }

  /// - Parameter index: the last entry that the leader had applied when it read its clocks.
  mutating func noteForSuccessor(_ id: LeaseID, remainingTTL: Int64, takenAt index: LogIndex) {
    if let lease = table[id], lease.knownSince <= index { forSuccessor[id] = remainingTTL }
  }

  /// A new leader's first entry was applied. From now on it renews leases without telling anybody.
  mutating func termBegan() { forSuccessor = [:] }

  // MARK: Persistence

  /// Records of all leases, by ascending id.
  public var records: [LeaseRecord] {
    leases.compactMap { id in
      table[id].map {
        LeaseRecord(id: id, ttl: $0.ttl, remainingTTL: $0.remainingTTL, owner: $0.owner)
      }
    }
  }

  /// Replaces everything with stored leases (start, snapshot) and stops all clocks. Keys are not
  /// part of it: the caller attaches each key that carries a lease.
  public mutating func restore(_ records: [LeaseRecord], at index: LogIndex = 0) {
    demote()
    table.removeAll()
    forSuccessor = [:]
    owners = LeaseOwners()
    leaseByKey.removeAll()
    missingLeases.removeAll()
    for record in records where record.id != 0 {
      var lease = makeLease(ttl: max(record.ttl, ttlMin), owner: record.owner, at: index)
      lease.remainingTTL = min(max(0, record.remainingTTL), lease.ttl)
      table[record.id] = lease
    }
    digest = table.reduce(0) { $0 &+ TableDigests.digest(lease: $1.key, ttl: $1.value.ttl) }
  }

  // MARK: The leader's clocks

  /// Starts the clocks, once the first entry of the new term is applied.
  ///
  /// Every lease gets its checkpointed remaining time, else its full TTL, and the extension. With
  /// more than 1000 leases, expiries are spread so that at most 750 fall due per second.
  /// - Parameter extend: the election timeout, in which nobody could be renewed.
  public mutating func promote(now: Instant, extend: Duration) {
    isPrimary = true
    predecessorRenewsUntil = now + extend
    var entries: [DeadlineHeap.Entry] = []
    entries.reserveCapacity(table.count)
    for (id, lease) in table {
      let seconds = forSuccessor[id] ?? (lease.remainingTTL > 0 ? lease.remainingTTL : lease.ttl)
      let due = now + .seconds(seconds) + extend
      entries.append(.init(due: due, lease: id, incarnation: lease.incarnation))
    }
    entries.sort { $0.precedes($1) }
    if entries.count > Self.unpacedLeasesMax { Self.pace(&entries) }
    for entry in entries {
      table[entry.lease]?.deadline = entry.due
      table[entry.lease]?.wasRenewed = false
      table[entry.lease]?.checkpointInFlight = false
      table[entry.lease]?.checkpointIsScheduled = false
    }
    deadlines = DeadlineHeap(entries)
    checkpoints = DeadlineHeap()
    if checkpointInterval != nil {
      for entry in entries { scheduleCheckpoint(entry.lease, now: now) }
    }
  }

  /// Stops the clocks: this member leads no longer.
  public mutating func demote() {
    isPrimary = false
    deadlines = DeadlineHeap()
    checkpoints = DeadlineHeap()
  }

  /// Answers a keepalive. The owner must have proved its leadership if its clock stood still.
  public mutating func renew(_ id: LeaseID, now: Instant) -> RenewOutcome {
    guard isPrimary else { return .notPrimary }
    guard let lease = table[id] else { return .notFound }
    guard now < lease.deadline else { return .expiredPendingRevoke }
    if lease.isCheckpointed { return .clearCheckpointFirst }
    extend(id, to: now + .seconds(lease.ttl), now: now)
    return .renewed(ttl: lease.ttl)
  }

  /// Keeps what a renewal has promised, even if the deadline before it has passed. Renewals must
  /// come in the order of their times.
  mutating func extend(_ id: LeaseID, to promised: Instant, now: Instant) {
    guard isPrimary, var lease = table[id] else { return }
    let (before, ttl) = (
      lease.deadline, Duration(secondsComponent: lease.ttl, attosecondsComponent: 0)
    )
    // The time that `pace` has added is only for leases that nobody renews.
    let deadline = max(promised, min(before, predecessorRenewsUntil + ttl))
    (lease.deadline, lease.wasRenewed) = (deadline, true)
    table[id] = lease
    // A heap entry that is too early stays where it is, and `expired` puts it back.
    if deadline < before {
      incarnations += 1
      table[id]?.incarnation = incarnations
      table[id]?.checkpointIsScheduled = false
      setDeadline(id, deadline)
    }
    scheduleCheckpoint(id, now: now)
  }

  func summary(of id: LeaseID) -> LeaseSummary? { table[id].map(summary) }

  var summaries: [LeaseID: LeaseSummary] { table.mapValues(summary) }

  private func summary(of lease: Lease) -> LeaseSummary {
    LeaseSummary(
      ttl: lease.ttl, deadline: isPrimary && !lease.isCheckpointed ? lease.deadline : nil,
      keys: KeySpan(lease.keys))
  }

  /// Takes leases whose time is up and whose revocation is to be proposed, earliest first. Each is
  /// returned again after the retry period while it exists.
  public mutating func expired(now: Instant, limit: Int = 500) -> [LeaseID] {
    guard isPrimary else { return [] }
    var expired: [LeaseID] = []
    while expired.count < limit, let first = deadlines.first, first.due <= now {
      var entry = deadlines.removeFirst()
      guard let lease = table[entry.lease], lease.incarnation == entry.incarnation else { continue }
      if lease.deadline > now {
        entry.due = lease.deadline
      } else {
        expired.append(entry.lease)
        entry.due = now + retryPeriod
      }
      if entry.due < .never { deadlines.insert(entry) }
    }
    return expired
  }

  /// What is left of a lease; nil if there is none (the client is told TTL -1).
  /// - Throws: `notPrimary`: ask the leader.
  public func timeToLive(_ id: LeaseID, now: Instant) throws(LeaseError) -> LeaseTimeToLive? {
    guard isPrimary else { throw .notPrimary }
    guard let lease = table[id] else { return nil }
    let remaining = (lease.deadline - now).components.seconds
    return LeaseTimeToLive(remaining: remaining, granted: lease.ttl)
  }

  /// When `expired` or `dueCheckpoints` may have something to return next; nil if never. It may be
  /// early, not late.
  public var nextDue: Instant? {
    switch (deadlines.first?.due, checkpoints.first?.due) {
    case (let expiry?, let checkpoint?): min(expiry, checkpoint)
    case (let expiry, let checkpoint): expiry ?? checkpoint
    }
  }

  /// Takes checkpoints that are to be proposed now.
  public mutating func dueCheckpoints(now: Instant, limit: Int = 1000) -> [LeaseCheckpoint] {
    guard isPrimary else { return [] }
    var due: [LeaseCheckpoint] = []
    while due.count < limit, let first = checkpoints.first, first.due <= now {
      let entry = checkpoints.removeFirst()
      guard let lease = table[entry.lease], lease.incarnation == entry.incarnation else { continue }
      table[entry.lease]?.checkpointIsScheduled = false
      let remaining = (lease.deadline - now).secondsRoundedUp
      if remaining > 0, remaining < lease.ttl {
        table[entry.lease]?.checkpointInFlight = true
        due.append(LeaseCheckpoint(id: entry.lease, remainingTTL: remaining))
      }
      scheduleCheckpoint(entry.lease, now: now)
    }
    return due
  }

  /// Takes checkpoints of the leases that nobody seems to renew, ascending by ID.
  ///
  /// Clients renew after a third of the TTL. Their leases are left out, because this leader must clear a
  /// checkpoint before it renews. A client that has only just died is noticed next time.
  mutating func checkpointAbandoned(
    now: Instant, except isExempt: (LeaseID) -> Bool
  ) -> [LeaseCheckpoint] {
    guard isPrimary else { return [] }
    let due = table.compactMap { id, lease -> LeaseCheckpoint? in
      let remaining = max(1, (lease.deadline - now).secondsRoundedUp)
      guard remaining <= (lease.wasRenewed ? lease.ttl / 2 : lease.ttl - 1), !isExempt(id) else {
        return nil
      }
      return LeaseCheckpoint(id: id, remainingTTL: remaining)
    }
    for checkpoint in due { table[checkpoint.id]?.checkpointInFlight = true }
    return due.sorted { $0.id < $1.id }
  }

  // MARK: Helpers

  /// Entries in the heaps, those of revoked leases included.
  var scheduledCount: Int { deadlines.count + checkpoints.count }

  private mutating func makeLease(ttl: Int64, owner: Bytes, at index: LogIndex) -> Lease {
    incarnations += 1
    return Lease(ttl: ttl, owner: owners.add(owner), knownSince: index, incarnation: incarnations)
  }

  private mutating func setDeadline(_ id: LeaseID, _ deadline: Instant) {
    guard let incarnation = table[id]?.incarnation else { return }
    table[id]?.deadline = deadline
    deadlines.insert(.init(due: deadline, lease: id, incarnation: incarnation))
  }

  /// Checkpoints matter to leases that outlive the interval; a lease's last stretch needs none.
  private mutating func scheduleCheckpoint(_ id: LeaseID, now: Instant) {
    guard let checkpointInterval, let lease = table[id], !lease.checkpointIsScheduled else {
      return
    }
    let due = now + checkpointInterval
    guard lease.deadline > due else { return }
    table[id]?.checkpointIsScheduled = true
    checkpoints.insert(.init(due: due, lease: id, incarnation: lease.incarnation))
  }

  /// Entries of revoked leases go when they are due; before that, when they become the majority.
  private mutating func pruneHeaps() {
    let entriesMax = 2 * table.count + 64
    guard max(deadlines.count, checkpoints.count) > entriesMax else { return }
    let table = self.table
    let isCurrent = { (entry: DeadlineHeap.Entry) in
      table[entry.lease]?.incarnation == entry.incarnation
    }
    deadlines.prune(isCurrent)
    checkpoints.prune(isCurrent)
  }

  /// Moves sorted deadlines later, none earlier, until they keep their distance.
  private static func pace(_ entries: inout [DeadlineHeap.Entry]) {
    let distance = Duration.seconds(1) / expiriesPerSecondMax + .nanoseconds(1)
    for position in entries.indices.dropFirst() {
      let earliest = entries[position - 1].due + distance
      entries[position].due = max(entries[position].due, earliest)
    }
  }
}
