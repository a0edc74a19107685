// The data of a member of Apus becomes a data directory for etcd.

import ApusBase
import ApusCommandKit
import ApusCompatibility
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
  let keepsClusterVersion: Bool
  let console: Console

  private var log: ConsoleLog { ConsoleLog(console: console) }

  func run() throws(CommandFailure) {
    let builder = try DirectoryBuilder(target)
    try builder.checkPlace()
    try CommandFailure.translating(requireTrustedData)
    log.info("exporting", ("data-dir", source.path), ("output-dir", target.path))
    var exported: (owner: WALMetadata, plan: ExportPlan)?
    try builder.build { place in
      let member = try StoppedMember(source, timeout: timeout)
      try member.withStore(scratch: place.path + "/store.tmp") { directory, backend in
        if let problem = directory.problemOfMember { throw StorageError(problem) }
        let recovered = try WALReader(directory: source.wal)
          .recover(from: backend.progress.consistentIndex, isCopy: directory.isEtcds)
        let plan = try ExportPlan(
          wal: recovered, applied: backend.progress.consistentIndex,
          stored: StoreLoader.membership(backend: backend, position: recovered.snapshot),
          keepsClusterVersion: keepsClusterVersion)
        try buildStore(backend, plan, in: place)
        try buildLog(of: recovered.metadata, plan, in: place.wal)
        exported = (recovered.metadata, plan)
      }
    }
    guard let (owner, plan) = exported else { return }
    if let version = plan.membership.versions.clusterVersion {
      log.info("etcd must support the cluster version", ("cluster-version", version))
    } else if plan.membership.members.count > 1 {
      log.info("for an etcd release before 3.7, all members must be stopped and exported")
    }
    log.info("once etcd has run on the export, the original directory must not be started again")
    log.info(
      "exported", ("output-dir", target.path), ("member-id", owner.nodeID.hex),
      ("cluster-id", owner.clusterID.hex), ("consistent-index", "\(plan.position.index)"))
  }

  /// etcd would ignore the marks with which Apus keeps itself from serving this data.
  private func requireTrustedData() throws {
    let hasDiverged = try StoreReplacement(source).hasDiverged
    guard try hasDiverged || FileSystem.exists(source.retirementMark) else { return }
    throw CommandFailure(
      CommandFailure.Code.error,
      (hasDiverged
        ? "the store differs from the majority's" : "the member must not use its ID again")
        + ". Start it with Apus until it has recovered, and export again. If no other member is "
        + "left, save its data with apusutl snapshot save, and restore that")
  }

  private func buildStore(_ backend: Backend, _ plan: ExportPlan, in place: MemberDirectory) throws
  {
    var overrides = try StoreLoader.replay(plan.committed, on: backend) { [console] in
      console.exit(with: $0)
    }
    try overrides.compactRecreatedKeys(in: backend.makeReadView())
    overrides.setConfState(plan.position.confState)
    overrides.setPortableVersion(
      keepsClusterVersion: plan.membership.versions.clusterVersion != nil)
    // etcd up to 3.5 reads the members from the snapshot's data.
    let snapshot = Snapshot(metadata: plan.position, data: plan.membership.v2StoreJSON())
    let progress = GrowingFile(
      "exporting \(source.path)", path: place.etcdStore, total: backend.sizeInUseBytes)
    defer { progress.stop() }
    try place.writeEtcdFiles(snapshot) {
      _ = try SnapshotFile.export(from: try backend.makeReadView(), to: $0, overrides: overrides)
    }
  }

  private func buildLog(
    of owner: WALMetadata, _ plan: ExportPlan, in directory: String
  ) throws(CommandFailure) {
    do throws(WALError) {
      let log = try WriteAheadLog.create(directory: directory, metadata: owner)
      log.append(snapshot: plan.position)
      log.append(hardState: plan.hardState, entries: plan.uncommitted)
      try log.close()
    } catch {
      throw CommandFailure(CommandFailure.Code.error, error.description)
    }
  }
}
