import ApusActors
import ApusBase
import ApusStorage
import RaftActor

/// Pins the store as of the last applied entry, for another member, for etcd or for a backup.
final class SnapshotExporter {
  typealias Receiver = ((Snapshot, SnapshotSource)?) -> Void

  private let store: StoreState
  private let committer: Committer
  private var raftSnapshots: [UInt64: (Snapshot, Receiver)] = [:]
  /// Stays between ``KVStore/backupExport`` and the IDs of calls, which contain the time.
  private var lastID = KVStore.backupExport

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
  func exportForEtcd(_ done: @escaping Receiver) {
    makeRaftSnapshot(term: store.machine.lineage.term, olderVersion: Release(3, 5), done)
  }

  /// - Parameter olderVersion: the storage version in a cluster before 3.6, where etcd needs none.
  private func makeRaftSnapshot(term: Term, olderVersion: Release?, _ done: @escaping Receiver) {
    let membership = store.machine.membership
    let metadata = SnapshotMetadata(
      index: store.machine.applied, term: term, confState: membership.confState)
    lastID += 1
    raftSnapshots[lastID] = (Snapshot(metadata: metadata, data: membership.v2StoreJSON()), done)
    committer.seal()
    let version = membership.decidedVersion.flatMap { $0 >= Release(3, 6) ? $0 : nil }
    pin(lastID) { overrides in
      // The store may still hold a version from before a downgrade.
      overrides.remove(.meta, BackendKey.storageVersion)
      guard let version = version ?? olderVersion else { return }
      overrides.set(.meta, BackendKey.storageVersion, Bytes(version.description.utf8))
    }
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
