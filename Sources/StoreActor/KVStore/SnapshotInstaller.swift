import ApusActors
import ApusBase
import ApusCompatibility
import ApusStorage
import RaftActor

/// Replaces the store by a snapshot from the leader.
final class SnapshotInstaller {
  private typealias Received = (snapshot: Snapshot, path: String)

  private let store: StoreState
  private let committer: Committer
  private let damage: DamageWatch
  private let watches: WatchFeed
  private let leases: LeaseKeeper
  private let longReads: LongReads
  private let compaction: CompactionJob
  private let output: StoreOutput
  private var current: Received? {
    didSet { store.isInstalling = current != nil }
  }
  /// A newer snapshot that has arrived meanwhile.
  private var next: Received?

  init(
    _ store: StoreState, _ committer: Committer, _ damage: DamageWatch, _ watches: WatchFeed,
    _ leases: LeaseKeeper, _ longReads: LongReads, _ compaction: CompactionJob,
    _ output: StoreOutput
  ) {
    self.store = store
    self.committer = committer
    self.damage = damage
    self.watches = watches
    self.leases = leases
    self.longReads = longReads
    self.compaction = compaction
    self.output = output
  }

  func install(_ snapshot: Snapshot, path: String) {
    guard current == nil else {
      if let older = next { ReceivedStore.remove(older.path) }
      next = (snapshot, path)
      return
    }
    longReads.completePinnedReads()
    output.keepPreviousValues(through: .max)
    current = (snapshot, path)
    // Raft has synced the snapshot's record, and with it all entries before.
    store.gate.advance(to: snapshot.metadata.index)
    store.gate.send(.install(path: path))
  }

  func installed(_ result: Result<SnapshotContents, BackendError>) {
    guard let (snapshot, path) = current else {
      preconditionFailure("a snapshot was installed that nobody sent")
    }
    do {
      try load(try result.get(), announcedAs: snapshot)
    } catch {
      store.host.failed("the received store cannot be used: \(error)")
    }
    current = nil
    damage.storeReplaced()
    store.digests.reset(at: store.machine.applied, leases: store.machine.lessor.digest)
    leases.shareAll()
    store.settings.quotas.load(from: store.machine.kv, now: store.clock())
    ReceivedStore.remove(path)
    store.gate.send(.reclaim)
    committer.storeReplaced()
    // A file without members gets those of the message. There is nothing to delete, because
    // `ReceivedStore.install` has replaced the tables if they could be stale.
    for write in store.machine.membership.tableWrites where write.value != nil {
      store.buffers.apply(write)
    }
    committer.seal()
    compaction.storeReplaced()
    watches.storeReplaced()
    store.host.membershipChanged(store.machine.membership)
    store.hasStatusChanged = true
    store.host.snapshotInstalled(store.machine.applied)
    store.host.stored(store.machine.applied)
    if let newer = next.take() { install(newer.snapshot, path: newer.path) }
  }

  private func load(_ contents: SnapshotContents, announcedAs snapshot: Snapshot) throws {
    guard contents.consistentIndex == snapshot.metadata.index else {
      store.host.failed(
        "the received store ends at entry \(contents.consistentIndex), its message says "
          + "\(snapshot.metadata.index)")
    }
    let rule = store.machine.membership.versions.rule
    store.machine = try StoreLoader.load(
      backend: store.backend, settings: store.machine.settings, lessor: store.machine.lessor,
      legacyMembership: snapshot.data, term: snapshot.metadata.term, as: .install,
      failed: store.machine.kv.store.failed)
    store.machine.assume(rule)
  }
}
