import ApusBase
import RaftActor
import StoreActor

/// Batches linearizable reads into ReadIndex rounds. All reads that are waiting when a round begins
/// share that round.
///
/// It does no I/O: the owner sends each round's ID to Raft, and reports the confirmation back.
struct ReadCoordinator: Sendable {
  private struct Round: Sendable {
    /// The ReadIndex request IDs of this round, one per attempt. A response to any of them confirms
    /// it.
    var ids: [UInt64]
    var reads: [StoreRead]
    let startedAt: Instant
    var askedAt: Instant
  }

  static let retryInterval: Duration = .milliseconds(500)

  private var waiting: [StoreRead] = []
  private var waitingSince = Instant.never
  private var round: Round?
  /// Predicts the size of the next round, so that its array need not grow.
  private var lastRoundSize = 0
  /// Confirmed reads that wait in the store until it has applied their index.
  private var awaitingStore = FirstInFirstOut<(reads: [StoreRead], index: LogIndex, at: Instant)>()
  /// The interval between attempts, and the timeout of a whole round.
  private let retryAfter: Duration
  private let giveUpAfter: Duration

  init(retryAfter: Duration = Self.retryInterval, giveUpAfter: Duration) {
    self.retryAfter = retryAfter
    self.giveUpAfter = giveUpAfter
  }

  mutating func add(_ read: consuming StoreRead, now: Instant) {
    if waiting.isEmpty {
      waitingSince = now
      waiting.reserveCapacity(lastRoundSize)
    }
    waiting.append(read)
  }

  /// Whether a round can begin: call `begin` with a fresh id, and ask Raft with it.
  var wantsRound: Bool { round == nil && !waiting.isEmpty }

  mutating func begin(id: UInt64, now: Instant) {
    precondition(wantsRound)
    round = Round(ids: [id], reads: waiting, startedAt: waitingSince, askedAt: now)
    (lastRoundSize, waiting) = (waiting.count, [])
  }

  /// The ID of the current round's latest attempt, or 0 if there is no round.
  var lastID: UInt64 { round?.ids.last ?? 0 }

  var isIdle: Bool { round == nil && waiting.isEmpty }

  var unconfirmed: [StoreRead] { (round?.reads ?? []) + waiting }

  /// The IDs of the confirmed reads that the store cannot serve yet.
  func lagging(applied: LogIndex) -> [UInt64] {
    var (rest, ids) = (awaitingStore, [UInt64]())
    while let next = rest.popFirst() {
      if next.index > applied { ids += next.reads.map(\.id) }
    }
    return ids
  }

  /// A lower bound of the time at which request `id` was sent to Raft. Nil for an older round.
  func askedNoEarlierThan(id: UInt64) -> Instant? {
    guard let round, round.ids.contains(id) else { return nil }
    return lastID == id ? round.askedAt : round.startedAt
  }

  /// Raft has confirmed `id`.
  /// - Returns: the wanted reads that may be served at that index; none for an older round.
  mutating func confirmed(id: UInt64, isWanted: (UInt64) -> Bool = { _ in true }) -> [StoreRead] {
    guard var current = round, current.ids.contains(id) else { return [] }
    round = nil
    // Nearly always all are wanted. Going by index finds that out without copying them.
    if !current.reads.indices.allSatisfy({ isWanted(current.reads[$0].id) }) {
      current.reads.removeAll { !isWanted($0.id) }
    }
    return current.reads
  }

  /// Confirmed reads have gone to the store.
  mutating func sent(_ reads: [StoreRead], atLeast index: LogIndex, applied: LogIndex, now: Instant)
  {
    while let first = awaitingStore.first, first.index <= applied { _ = awaitingStore.popFirst() }
    if index > applied { awaitingStore.append((reads, index, now)) }
  }

  /// The confirmed reads whose index was not applied in time, for example because the disk hangs.
  mutating func unapplied(applied: LogIndex, now: Instant) -> [StoreRead] {
    var reads: [StoreRead] = []
    while let first = awaitingStore.first, first.index <= applied || now - first.at >= giveUpAfter {
      if first.index > applied { reads += first.reads }
      _ = awaitingStore.popFirst()
    }
    return reads
  }

  /// Whether the round under way should be asked again with a new id: see `retry`.
  func wantsRetry(now: Instant, leaderChanged: Bool) -> Bool {
    guard let round else { return false }
    return leaderChanged || now - round.askedAt >= retryAfter
  }

  mutating func retry(id: UInt64, now: Instant) {
    round?.ids.append(id)
    round?.askedAt = now
  }

  /// Reads that have waited too long, which are given up.
  mutating func expired(now: Instant) -> [StoreRead] {
    guard let current = round, now - current.startedAt >= giveUpAfter else { return [] }
    round = nil
    return current.reads
  }
}
