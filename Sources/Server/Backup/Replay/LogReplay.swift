import ApusBase
public import RaftActor
public import StoreActor

/// The state machine under a replay. ``OfflineStore`` documents the requirements.
public protocol ReplayStore {
  var revision: Int64 { get }
  var compactRevision: Int64 { get }
  var needsCommit: Bool { get }
  func adopt(maxLearners: Int, leaseTTLMin: Int64, imitatesOldestEtcd: Bool)
  func apply(_ entry: Entry) throws
  /// Makes the present state the result of the replay, unless another commit follows.
  func commit() throws
  func hashKV(_ revision: Int64) throws(KVError) -> KeyValueHash
}

extension OfflineStore: ReplayStore {}

/// The replay and the cluster disagree, although every file is intact.
public struct ReplayMismatch: Error, CustomStringConvertible {
  public let description: String
}

/// Applies segments to the state of a snapshot, and checks the result against what the cluster
/// recorded. It reads no files and no clock.
public struct LogReplay<Store: ReplayStore> {
  public let store: Store
  /// The last entry that belongs to the result.
  public private(set) var position: LogPosition
  public private(set) var comparedHashes = 0

  private let checksEveryCompaction: Bool
  /// Recorded hashes that may still become comparable.
  private var hashes: [KeyValueHash] = []
  /// The store has applied one entry more than ``position``, which must never be committed.
  private var hasOvershot = false

  /// - Parameter checksEveryCompaction: compares a hash before each compaction, which removes
  ///   records that no later hash covers. Each comparison reads the whole store.
  public init(store: Store, at position: LogPosition, checksEveryCompaction: Bool = false) {
    self.store = store
    self.position = position
    self.checksEveryCompaction = checksEveryCompaction
  }

  /// Applies the entries of `segment` that follow ``position``, up to `point`.
  ///
  /// - Parameter didApply: is called after each entry, with the time at which the cluster applied it.
  /// - Returns: whether the replay has stopped before the segment's end. After a stop at a revision,
  ///   it cannot be continued.
  /// - Throws: ``ArchiveError`` before anything is applied; ``ReplayMismatch``; errors of the store.
  public mutating func replay(
    _ segment: Segment, to point: RestorePoint,
    didApply: (Entry, ArchiveTime) -> Void = { _, _ in }
  ) throws -> Bool {
    precondition(!hasOvershot, "a replay is continued after it has stopped at a revision")
    let batches = try segment.batches(after: position)
    store.adopt(
      maxLearners: segment.settings.maxLearners, leaseTTLMin: segment.settings.leaseTTLMin,
      imitatesOldestEtcd: segment.settings.imitatesOldestEtcd)
    remember(segment.hashes)
    for batch in batches {
      if case .time(let time) = point, batch.time > time { return true }
      let before = position
      for entry in batch.entries {
        guard try apply(entry, of: batch, upTo: point) else { return true }
        didApply(entry, batch.time)
      }
      guard store.revision == batch.revision else {
        throw ReplayMismatch(
          description:
            "the replay of \(segment.name.path) has revision \(store.revision) after Raft "
            + "entry \(position.index), but the cluster had \(batch.revision). The latest point at "
            + "which they agree is \(before.text)")
      }
    }
    position = segment.name.last
    return false
  }

  /// Commits the state at ``position``.
  public func finish() throws {
    if !hasOvershot { try store.commit() }
  }

  /// Compares the newest recorded hash that the store can compute. It covers the history since the
  /// last compaction, so older hashes add nothing.
  public mutating func compareHash() throws {
    guard let recorded = newestComparableHash else { return }
    hashes = hashes.filter { !isComparable($0) }
    try compare(recorded, source: "the cluster")
  }

  /// - Precondition: `recorded` has the store's compact revision.
  mutating func compare(_ recorded: KeyValueHash, source: String) throws {
    let computed = try store.hashKV(recorded.revision)
    guard computed == recorded else {
      throw ReplayMismatch(
        description:
          "the replay has the hash \(computed.hash) at revision \(recorded.revision), but "
          + "\(source) had \(recorded.hash). A member that wrote the backup may have had corrupt data"
      )
    }
    comparedHashes += 1
  }

  /// Returns false if `entry` lies beyond `point`.
  private mutating func apply(
    _ entry: Entry, of batch: AppliedBatch, upTo point: RestorePoint
  ) throws -> Bool {
    if case .index(let index) = point, entry.index > index { return false }
    // Only applying an entry shows whether it makes a revision. So the state is committed before
    // each entry that might make the next one, and the entry that does is left uncommitted.
    let mayOvershoot = point == .revision(store.revision) && batch.revision > store.revision
    if mayOvershoot || store.needsCommit { try store.commit() }
    if checksEveryCompaction, !hashes.isEmpty, entry.isCompaction { try compareHash() }
    try store.apply(entry)
    if mayOvershoot, point != .revision(store.revision) {
      hasOvershot = true
      return false
    }
    position = LogPosition(
      index: entry.index, revision: store.revision, time: batch.time, mark: .unknown)
    return true
  }

  private mutating func remember(_ recorded: [KeyValueHash]) {
    let unreached = hashes.filter {
      $0.compactRevision > store.compactRevision || $0.revision > position.revision
    }
    hashes = unreached + [newestComparableHash].compactMap(\.self) + recorded
  }

  private var newestComparableHash: KeyValueHash? {
    hashes.filter(isComparable).max { $0.revision < $1.revision }
  }

  private func isComparable(_ hash: KeyValueHash) -> Bool {
    hash.compactRevision == store.compactRevision && hash.revision <= position.revision
      && hash.revision >= max(hash.compactRevision, 1)
  }
}

extension Entry {
  /// The request of a client or a member that this entry holds.
  var request: InternalRequestEnvelope? {
    guard kind == .normal, case .request(let envelope)? = try? EntryPayload(data) else {
      return nil
    }
    return envelope
  }

  fileprivate var isCompaction: Bool { request?.kind == .compaction }
}
