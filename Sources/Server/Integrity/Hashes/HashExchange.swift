import ApusBase
import StoreActor

/// Names one comparison of hashes: every member that has applied the entry hashes the revision.
struct HashRound: Codable, Comparable, Sendable {
  var index: LogIndex
  var revision: Int64

  static func < (left: HashRound, right: HashRound) -> Bool {
    (left.index, left.revision) < (right.index, right.revision)
  }
}

/// A member's part in a ``HashRound``.
enum RoundHash: Codable, Equatable, Sendable {
  case pending
  /// The revision was compacted, or a value is damaged.
  case unavailable
  case computed(hash: UInt32, revision: Int64, compactRevision: Int64)

  init(_ hash: KeyValueHash?) {
    self =
      hash.map {
        .computed(hash: $0.hash, revision: $0.revision, compactRevision: $0.compactRevision)
      } ?? .unavailable
  }

  var value: KeyValueHash? {
    guard case .computed(let hash, let revision, let compactRevision) = self else { return nil }
    return KeyValueHash(hash: hash, revision: revision, compactRevision: compactRevision)
  }
}

/// Decides when a member compares its hash with the voters', and what the result is. It does no I/O.
///
/// Any member may begin a round, and the others join the newest one that they hear of. So each
/// member hashes its store once per interval, and reaches its own verdict without a leader.
struct HashExchange {
  enum Verdict: Equatable {
    /// A majority has this member's hash. The listed members have another one.
    case confirmed(differing: [MemberID])
    /// A majority agrees on another hash.
    case diverged
    /// The hashes differ, and none of them has a majority.
    case split
  }

  /// The interval is multiplied by the store's size in these units, which bounds the share of time
  /// that hashing takes.
  static let bytesPerInterval: Int64 = 32 << 20

  private let member: MemberID
  private let interval: Duration
  private(set) var round: HashRound?
  private(set) var own = RoundHash.pending
  /// The digest of this member's leases, users and roles as of the round's entry.
  var tables: UInt32?
  /// Whether the peers are still polled for their hashes.
  private(set) var isOpen = false
  private var startedAt: Instant
  /// A peer takes part, so the hash is worth computing.
  private var hasPartner = false
  /// The round whose hash the store is computing.
  private var computing: HashRound?
  /// The entry at which all voters last had the same hash.
  private var agreedIndex: LogIndex?

  /// - Parameter interval: with zero, the member computes hashes for its peers and compares none.
  init(member: MemberID, interval: Duration, now: Instant) {
    self.member = member
    self.interval = interval
    startedAt = now
  }

  /// Begins a round if one is due.
  /// - Returns: the revision to hash now, if any.
  mutating func tick(now: Instant, position: HashRound, storeBytes: Int64) -> Int64? {
    let period = interval * max(1, storeBytes / Self.bytesPerInterval)
    if interval > .zero, now - startedAt >= period, computing == nil, !isOpen,
      position.index != agreedIndex
    {
      if round.map({ $0 < position }) ?? true { begin(position, now: now) }
      (isOpen, startedAt) = (true, now)
    }
    guard let round, own == .pending, hasPartner, computing == nil, position.index >= round.index
    else { return nil }
    computing = round
    // A member with a lower revision after the same entry has diverged, and its hash shows that.
    return min(round.revision, position.revision)
  }

  /// A peer takes part in this round.
  mutating func heard(of other: HashRound, now: Instant) {
    if round.map({ $0 < other }) ?? true { begin(other, now: now) }
    if round == other { hasPartner = true }
  }

  mutating func computed(_ hash: KeyValueHash?) {
    if computing == round { own = RoundHash(hash) }
    computing = nil
  }

  /// Takes the result of one poll, and closes the round if it is complete or has taken too long.
  /// - Parameter voters: the other voters.
  mutating func polled(_ reports: [MemberCondition], voters: [MemberID], now: Instant) -> Verdict? {
    let asked = round
    for report in reports { if let round = report.round { heard(of: round, now: now) } }
    guard isOpen, round == asked else { return nil }
    let partners = reports.filter { $0.round == round && voters.contains($0.id) }
    // A peer that was polled for an earlier round has not heard of this one yet.
    let isPending = reports.contains {
      voters.contains($0.id) && ($0.round != round || $0.hash == .pending)
    }
    if isPending || !partners.isEmpty && own == .pending {
      // A peer whose store hangs must not stop the comparisons of the others.
      if computing != nil { startedAt = now }
      if now - startedAt < Self.patience { return nil }
    }
    isOpen = false
    guard let hash = own.value else { return nil }
    let comparison = HashComparison(
      memberCount: voters.count + 1, own: member, hash: hash, tables: tables, others: partners)
    return verdict(of: comparison)
  }

  /// How long a member waits for its peers' hashes after it has its own.
  static let patience: Duration = .seconds(30)

  private mutating func verdict(of comparison: HashComparison) -> Verdict? {
    agreedIndex = nil
    switch comparison.verdict {
    case .equal(let compared):
      if comparison.isComplete { agreedIndex = round?.index }
      return compared + 1 > comparison.memberCount / 2 ? .confirmed(differing: []) : nil
    case .corrupt([0]): return .split
    case .corrupt(let differing):
      return differing.contains(member) ? .diverged : .confirmed(differing: differing)
    }
  }

  private mutating func begin(_ round: HashRound, now: Instant) {
    (self.round, own, hasPartner) = (round, .pending, false)
    tables = nil
    (isOpen, startedAt) = (interval > .zero, now)
  }
}

extension HashComparison {
  /// Compares the keys. If they are equal and every member has a digest of its leases, users and
  /// roles, it compares those instead. Two votes at once could take two of three members out of service.
  init(
    memberCount: Int, own: MemberID, hash: KeyValueHash, tables: UInt32?, others: [MemberCondition]
  ) {
    let hasTables = others.allSatisfy {
      $0.hash.value == nil || $0.hash.value == hash && $0.tables != nil && tables != nil
    }
    func combined(_ keys: KeyValueHash, _ tables: UInt32?) -> KeyValueHash {
      guard hasTables, let tables else { return keys }
      return KeyValueHash(
        hash: keys.hash &+ tables, revision: keys.revision, compactRevision: keys.compactRevision)
    }
    self.init(memberCount: memberCount, own: own, hash: combined(hash, tables))
    for other in others {
      if let keys = other.hash.value { add(other.id, combined(keys, other.tables)) }
    }
  }
}
