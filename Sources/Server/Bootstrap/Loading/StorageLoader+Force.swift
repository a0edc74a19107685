import ApusBase
import ApusConfiguration
import ApusDataDirectory
import ApusObservability
import ApusStorage
import RaftActor
import StoreActor

// What `--force-new-cluster` writes.

extension StorageLoader {
  /// Makes this member the only one of its cluster, and returns the store with which it continues.
  func forceNewClusterIfAsked(
    _ machine: consuming sending Machine, _ contents: inout Contents, _ wal: WriteAheadLog
  ) throws -> sending Machine {
    guard configuration.forceNewCluster, !contents.isNew else { return machine }
    let (forced, raisesRevision) = try planForcedStart(machine, contents)
    contents.hardState = forced.hardState
    guard raisesRevision else {
      wal.append(hardState: forced.hardState, entries: forced.appended)
      try wal.flush(sync: true)
      contents.entries = forced.kept + forced.appended
      return machine
    }
    // Without a tie, a store that is ahead of its WAL can look like that of another cluster.
    contents.tie = try WALTie.renew(in: wal, previous: contents.tie, origin: contents.tie?.origin)
    machine.setWALTie(contents.tie?.encoded)
    contents.base = try raiseRevision(forced, of: consume machine, in: contents.backend)
    wal.append(snapshot: contents.base)
    wal.append(hardState: forced.hardState, entries: [])
    try wal.flush(sync: true)
    contents.entries = []
    return try loadStore(contents)
  }

  /// - Returns: also whether the revision is to be raised. A start that merely finds the flags still
  ///   set has lost no writes, and would only make all watchers start over.
  private func planForcedStart(_ machine: Machine, _ contents: Contents) throws
    -> (forced: ForcedCluster, raisesRevision: Bool)
  {
    let (member, hardState, entries) = (contents.owner.nodeID, contents.hardState, contents.entries)
    func plan(beginsTerm: Bool) throws -> ForcedCluster {
      try ForcedCluster(
        member: member, name: configuration.name,
        advertised: configuration.advertisePeerURLs.map(\.description),
        membership: machine.membership, applied: machine.applied, hardState: hardState,
        base: contents.base, entries: entries, beginsTerm: beginsTerm)
    }
    var forced = try plan(beginsTerm: false)
    var raisesRevision = configuration.forcedRevisionBump > 0
    if raisesRevision, forced.appended.isEmpty {
      let mark = try configuration.directory.forceMark.read()
      raisesRevision = mark?.hasRaisedRevision(in: machine.lineage.following(entries)) != true
      forced = try plan(beginsTerm: raisesRevision)
    }
    log.warn(
      "forcing restart member: it is alone in its cluster from now on. Start it without "
        + "--force-new-cluster the next time, and the other members never again with their old data",
      ("local-member-id", member.hex), ("commit-index", forced.hardState.commit),
      ("removed-members", forced.removed.map(\.hex)),
      ("adopted-entries", entries.count { $0.index > max(hardState.commit, machine.applied) }))
    return (forced, raisesRevision)
  }

  /// Writes the store of a forced start that raises the revision.
  ///
  /// No entry can express that, so the result is stored like a leader's snapshot: the log begins
  /// after it, and members that join get the store, whatever program they run. OpenShift's etcd
  /// changes only its database, before it replays its WAL (server/etcdserver/bootstrap.go there).
  ///
  /// One commit of the store removes the peers and raises the revision. After a crash that follows
  /// it, the store is ahead of the WAL, which only another forced start accepts.
  /// - Returns: the new beginning of the log, which the WAL is to record.
  private func raiseRevision(
    _ forced: ForcedCluster, of machine: consuming Machine, in backend: Backend
  ) throws -> SnapshotMetadata {
    try machine.replay(forced.kept + forced.appended)
    let (newest, amount) = (machine.kv.currentRevision, configuration.forcedRevisionBump)
    let bump: RevisionBump
    do { bump = try RevisionBump(of: newest, by: amount) } catch {
      throw StorageError("--force-new-cluster-bump-amount \(error)")
    }
    let base = SnapshotMetadata(
      index: machine.applied, term: machine.appliedTerm, confState: machine.membership.confState)
    // The WAL will not continue etcd's database, so the member must write a new one.
    try configuration.directory.carryOut(
      .closeWayBack(stored: backend.progress.consistentIndex), log: log)
    try backend.upgradeFormat(log: log)
    try machine.commit(with: bump, to: backend)
    // OpenShift's tests look for these fields.
    log.info(
      "bumping latest revision", ("latest-revision", newest), ("bump-amount", amount),
      ("new-latest-revision", bump.raised.main))
    return base
  }
}
