import ApusActors
import ApusBase
import ApusStorage
import RaftActor
import Synchronization

/// The store's status, for other threads.
final class SharedStoreStatus: Sendable {
  private let status: Mutex<StoreStatus>

  init(_ status: StoreStatus) { self.status = Mutex(status) }

  var value: StoreStatus {
    status.withLock { $0 }
  }

  /// Returns the previous status in `other`, which copies neither.
  func swap(with other: inout StoreStatus) { status.withLock { Swift.swap(&$0, &other) } }
}

/// Publishes the store's results to the rest of the member: first the status, then the replies,
/// then the watch events.
final class StoreOutput {
  let status: SharedStoreStatus
  private let store: StoreState
  private let watches: WatchFeed
  private let hashes: CompactionHashes
  private let space: SpaceKeeper
  private let damage: DamageWatch
  private let committer: Committer
  /// Whether entries were applied since the applied index was last reported to Raft.
  private var hasUnreportedEntries = false
  private var isReportDue = false

  init(
    _ store: StoreState, _ watches: WatchFeed, _ hashes: CompactionHashes, _ space: SpaceKeeper,
    _ damage: DamageWatch, _ committer: Committer
  ) {
    self.store = store
    self.watches = watches
    self.hashes = hashes
    self.space = space
    self.damage = damage
    self.committer = committer
    status = SharedStoreStatus(Self.status(store, watches, hashes, space))
  }

  func tick() { isReportDue = true }

  func finishBatch(hasApplied: Bool) {
    flush()
    if hasApplied { hasUnreportedEntries = true }
    // A follower reports the applied index only once per tick, because waking Raft for each batch
    // is costly. Nothing is reported while the write buffer is full. That is backpressure: Raft
    // then stops accepting entries from other members.
    if hasUnreportedEntries, store.role.role == .leader || store.role.leader == 0 || isReportDue,
      !committer.isBufferFull
    {
      hasUnreportedEntries = false
      store.host.applied(store.machine.applied)
    }
    isReportDue = false
  }

  /// Sends the results that there are so far.
  func flush() {
    let events = watches.takeDeliveries()
    // The status goes first, so that it is never older than a reply that a client has received.
    var current = Self.status(store, watches, hashes, space)
    current.valueDamage = damage.values
    current.dispute = store.machine.dispute
    current.isBackendBacklogged = store.gate.isBacklogged
    current.lacksDiskSpace = store.lacksDiskSpace
    current.isWriteBufferFull = committer.isBufferFull
    current.commitWaitTicks = committer.waitTicks
    status.swap(with: &current)
    if exchange(&store.hasStatusChanged, with: false) { store.host.statusChanged() }
    if !store.replies.isEmpty {
      let next = StoreReplies(sizedLike: store.replies)
      store.host.reply(exchange(&store.replies, with: next))
    }
    // Last, so that a writer does not wait for the watchers of its key.
    if !events.isEmpty { watches.send(events) }
  }

  /// The store is about to lose the values that the changes up to `revision` have replaced.
  func keepPreviousValues(through revision: Int64) {
    guard watches.hasUnpinnedValues(through: revision) else { return }
    flush()
    watches.pinValues(through: revision)
  }

  private static func status(
    _ store: StoreState, _ watches: WatchFeed, _ hashes: CompactionHashes, _ space: SpaceKeeper
  ) -> StoreStatus {
    let sizes = store.buffers.sizes
    return StoreStatus(
      applied: store.machine.applied, appliedTerm: store.machine.appliedTerm,
      appliedCost: store.appliedCost,
      revision: store.machine.kv.currentRevision, compactRevision: store.machine.kv.compactRevision,
      sizeBytes: sizes.file, sizeInUseBytes: sizes.inUse, space: space.status,
      alarms: store.machine.alarms.alarms, membership: store.machine.membership,
      rules: store.machine.oldestRules, auth: store.machine.auth,
      leaseCount: store.machine.lessor.count,
      leaseOwners: store.machine.lessor.owners,
      keyCount: store.machine.kv.index.liveCount, readViews: store.backend.openViews,
      watch: watches.statistics, compactionHashes: hashes.taken,
      lineage: store.machine.lineage.prefix(through: store.gate.synced))
  }
}
