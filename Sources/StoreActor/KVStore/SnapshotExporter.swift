import ApusActors
import ApusBase
public import ApusCompatibility
public import ApusStorage
public import RaftActor

/// The store at one entry, for etcd's database.
public struct PinnedStore: Sendable {
  public let snapshot: Snapshot
  public let source: SnapshotSource
  public let membership: Membership
  public let alarms: [AlarmSet.Alarm]
  /// See ``StoreStatus/appliedCost``.
  public let appliedCost: Int
  /// The highest revision of which this process may have removed records.
  public let removedThrough: Int64
}

/// Pins the store as of the last applied entry, for another member, for etcd or for a backup.
final class SnapshotExporter {
  typealias Receiver = ((Snapshot, SnapshotSource)?) -> Void

  private let store: StoreState
  private let committer: Committer
  private var raftSnapshots: [UInt64: (Snapshot, Receiver)] = [:]
  /// Stays between ``KVStore/backupExport`` and the IDs of calls, which contain the time.
  private var lastID = KVStore.backupExport
  /// Who writes etcd's database, and the revision that was last pinned for it.
  private var etcd: (receiver: (PinnedStore?) -> Void, revision: Int64)?
  private var removedThrough: Int64 = 0

  init(_ store: StoreState, _ committer: Committer) {
    self.store = store
    self.committer = committer
  }

  func makeSnapshot(for member: MemberID) {
    makeRaftSnapshot(term: store.machine.appliedTerm, olderVersion: nil) {
      [host = store.host] made in
      host.snapshotMade(member, made.map { ($0, MemberSnapshot($1)) })
    }
  }

  /// The lineage has the right term even if the store came from etcd 3.4.
  func exportForEtcd(to receiver: @escaping (PinnedStore?) -> Void) {
    etcd = (receiver, store.machine.kv.currentRevision)
    makeRaftSnapshot(term: store.machine.lineage.term, olderVersion: .oldestWayBack) {
      [
        removedThrough, membership = store.machine.membership, alarms = store.machine.alarms.alarms,
        cost = store.appliedCost
      ] made in
      receiver(
        made.map {
          PinnedStore(
            snapshot: $0, source: $1, membership: membership, alarms: alarms, appliedCost: cost,
            removedThrough: removedThrough)
        })
    }
  }

  /// If etcd's database missed a record, it would have to be written anew.
  func willRemoveRecords() {
    let compacted = store.machine.kv.compactRevision
    if let etcd, etcd.revision < compacted { exportForEtcd(to: etcd.receiver) }
    removedThrough = compacted
  }

  private func makeRaftSnapshot(term: Term, olderVersion: Release?, _ done: @escaping Receiver) {
    let membership = store.machine.membership
    let metadata = SnapshotMetadata(
      index: store.machine.applied, term: term, confState: membership.confState)
    lastID += 1
    raftSnapshots[lastID] = (Snapshot(metadata: metadata, data: membership.v2StoreJSON()), done)
    committer.seal()
    pin(lastID) { $0.setStorageVersion(of: membership, olderVersion: olderVersion) }
  }

  func export(id: UInt64, isPortable: Bool) {
    committer.sealIfChanged()
    pin(id) { if isPortable { $0.setPortableVersion() } }
  }

  func pinned(_ id: UInt64, _ result: Result<SnapshotSource, BackendError>) {
    guard let (snapshot, done) = raftSnapshots.removeValue(forKey: id) else {
      return store.host.exported(id, result)
    }
    // If a snapshot was installed meanwhile, the pinned data no longer matches the metadata.
    guard case .success(let source) = result, source.index == snapshot.metadata.index else {
      return done(nil)
    }
    done((snapshot, source))
  }

  private func pin(_ id: UInt64, adjust: (inout SnapshotOverrides) -> Void) {
    var overrides = SnapshotOverrides()
    overrides.setConfState(store.machine.membership.confState)
    adjust(&overrides)
    store.gate.send(.pin(id: id, overrides: overrides, waiting: committer.pending))
  }
}

extension SnapshotOverrides {
  /// - Parameter olderVersion: the storage version in a cluster before 3.6, where etcd needs none.
  public mutating func setStorageVersion(of membership: Membership, olderVersion: Release?) {
    // The store may still hold a version from before a downgrade.
    remove(.meta, BackendKey.storageVersion)
    let own = membership.versions.decidedVersion.flatMap {
      $0.behaviour.hasVersionedStore ? $0 : nil
    }
    guard let version = own ?? olderVersion else { return }
    set(.meta, BackendKey.storageVersion, Bytes(version.description.utf8))
  }
}
