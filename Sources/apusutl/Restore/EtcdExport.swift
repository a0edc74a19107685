// The data of a member of Apus becomes a data directory for etcd.

import ApusBase
import ApusCommandKit
import ApusConfiguration
import ApusMember
import ApusSnapshotCommands
import Glibc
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
    guard case .apus(let store) = try StoreLocation(of: source) else {
      throw CommandFailure(
        CommandFailure.Code.error, "\(source.path) holds a store of etcd already")
    }
    // Whoever has the store open has the log, too.
    let backend: Backend
    do throws(BackendError) {
      backend = try StoreLocation.open(store, timeout: timeout)
    } catch {
      throw CommandFailure(error)
    }
    let recovered: WALRecovered
    do throws(WALError) {
      recovered = try WALReader(directory: source.wal).recover()
    } catch {
      throw CommandFailure(CommandFailure.Code.error, error.description)
    }
    let snapshot = try snapshot(backend, recovered)
    log.info("exporting", ("data-dir", source.path), ("output-dir", target.path))
    try builder.build { (place) throws(CommandFailure) in
      try buildStore(backend, snapshot, in: place.snapshots)
      try buildLog(recovered, behind: snapshot.metadata, in: place.wal)
    }
    log.info(
      "exported", ("output-dir", target.path), ("member-id", recovered.metadata.nodeID.hex),
      ("cluster-id", recovered.metadata.clusterID.hex),
      ("consistent-index", "\(snapshot.metadata.index)"))
  }

  /// Raft's position in the store, and the members as etcd up to 3.5 looks them up.
  private func snapshot(
    _ backend: Backend, _ recovered: WALRecovered
  ) throws(CommandFailure) -> Snapshot {
    let (index, term) = backend.progress
    let last = recovered.entries.last?.index ?? recovered.snapshot.index
    guard index > 0, (recovered.snapshot.index...last).contains(index) else {
      throw CommandFailure(
        CommandFailure.Code.error,
        "the store ends at entry \(index), the log covers \(recovered.snapshot.index) to \(last): "
          + "start the member once and stop it, so that they belong together")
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
    _ backend: Backend, _ snapshot: Snapshot, in directory: String
  ) throws(CommandFailure) {
    var overrides = SnapshotOverrides()
    overrides.setConfState(snapshot.metadata.confState)
    overrides.setPortableVersion()
    guard mkdir(directory, 0o700) == 0 else { throw .system("mkdir", directory, errno) }
    let progress = GrowingFile(
      "exporting \(source.path)", path: directory + "/db", total: backend.sizeInUseBytes)
    defer { progress.stop() }
    do throws(BackendError) {
      _ = try SnapshotFile.export(
        from: try backend.makeReadView(), to: directory + "/db", overrides: overrides)
    } catch {
      throw CommandFailure(error)
    }
    let path = directory + "/" + RaftSnapshotFile.name(snapshot.metadata)
    let files = PosixFileSystem()
    do throws(SystemError) {
      try files.write(RaftSnapshotFile(snapshot).encoded(), to: path)
      try files.syncDirectory(directory)
    } catch {
      throw .system("write", path, error.code)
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
