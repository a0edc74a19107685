// The data of a member of Apus becomes a data directory for etcd.

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusDataDirectory
import ApusSnapshotCommands
import ApusStorage
import RaftActor
import StoreActor

/// Makes a data directory with which etcd goes on where a member of Apus stopped: the same member of the
/// same cluster, with all keys, leases, users and alarms.
///
/// The store becomes a bbolt file, and stands for a snapshot of Raft's, as etcd wants to find one; the new
/// log begins with that, and holds the entries behind it.
struct EtcdExport {
  let source: MemberDirectory
  let target: MemberDirectory
  let timeout: Duration
  let log: ConsoleLog

  func run() throws(CommandFailure) {
    let builder = DirectoryBuilder(target)
    try builder.checkPlace()
    log.info("exporting", ("data-dir", source.path), ("output-dir", target.path))
    var exported: (owner: WALMetadata, index: LogIndex)?
    try builder.build { (place) throws(CommandFailure) in
      let member = StoppedMember(layout: source, timeout: timeout)
      try member.withStore(scratch: place.path + "/store.tmp") { directory, backend in
        if let problem = directory.problem { throw StorageError(problem) }
        let recovered = try WALReader(directory: source.wal)
          .recover(from: backend.progress.consistentIndex, isCopy: directory.isEtcds)
        let snapshot = try self.snapshot(backend, recovered)
        try buildStore(backend, snapshot, in: place)
        try buildLog(recovered, behind: snapshot.metadata, in: place.wal)
        exported = (recovered.metadata, snapshot.metadata.index)
      }
    }
    guard let (owner, index) = exported else { return }
    log.info(
      "exported", ("output-dir", target.path), ("member-id", owner.nodeID.hex),
      ("cluster-id", owner.clusterID.hex), ("consistent-index", "\(index)"))
  }

  /// Raft's position in the store, and the members as etcd up to 3.5 looks them up.
  private func snapshot(
    _ backend: Backend, _ recovered: WALRecovered
  ) throws(CommandFailure) -> Snapshot {
    let (index, term) = backend.progress
    guard index > 0 else {
      throw CommandFailure(
        CommandFailure.Code.error,
        "the store has not applied any entry yet. Start the member once and stop it, then export again"
      )
    }
    var membership: Membership
    do {
      membership = try StoreLoader.membership(backend: backend, position: recovered.snapshot)
    } catch {
      throw CommandFailure(CommandFailure.Code.error, "\(error)")
    }
    // An etcd older than the cluster's version would not start; it is found anew.
    membership.clusterVersion = nil
    return Snapshot(
      metadata: SnapshotMetadata(index: index, term: term, confState: membership.confState),
      data: membership.v2StoreJSON())
  }

  private func buildStore(
    _ backend: Backend, _ snapshot: Snapshot, in place: MemberDirectory
  ) throws(CommandFailure) {
    var overrides = SnapshotOverrides()
    overrides.setConfState(snapshot.metadata.confState)
    overrides.setPortableVersion()
    let progress = GrowingFile(
      "exporting \(source.path)", path: place.etcdStore, total: backend.sizeInUseBytes)
    defer { progress.stop() }
    try place.writeEtcdFiles(snapshot) {
      _ = try SnapshotFile.export(from: try backend.makeReadView(), to: $0, overrides: overrides)
    }
  }

  private func buildLog(
    _ recovered: WALRecovered, behind position: SnapshotMetadata, in directory: String
  ) throws(CommandFailure) {
    do throws(WALError) {
      let log = try WriteAheadLog.create(directory: directory, metadata: recovered.metadata)
      var state = recovered.hardState
      state.commit = max(state.commit, position.index)
      log.append(snapshot: position)
      log.append(
        hardState: state, entries: recovered.entries.filter { $0.index > position.index })
      try log.close()
    } catch {
      throw CommandFailure(CommandFailure.Code.error, error.description)
    }
  }
}
