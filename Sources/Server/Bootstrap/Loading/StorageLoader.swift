import ApusActors
import ApusBase
import ApusCompatibility
package import ApusConfiguration
package import ApusDataDirectory
import ApusIntegrity
package import ApusObservability
package import ApusPeerTransport
package import ApusStorage
import RaftActor
import StoreActor

extension WALRecovered {
  /// Whether the WAL holds nothing but its owner.
  fileprivate var isUntouched: Bool {
    entries.isEmpty && snapshot.index == 0 && hardState == HardState()
  }
}

/// Builds a member's state from its ``DataDirectory``.
package struct StorageLoader: Sendable {
  let configuration: MemberConfiguration
  let log: EtcdLogger
  let dialing: PeerDialer
  let failed: @Sendable (BackendError) -> Never

  package init(
    configuration: MemberConfiguration, log: EtcdLogger, dialing: PeerDialer,
    failed: @escaping @Sendable (BackendError) -> Never
  ) {
    self.configuration = configuration
    self.log = log
    self.dialing = dialing
    self.failed = failed
  }

  /// - Throws: ``StorageError`` if the member must not start from its directory.
  package func prepare() throws -> DataDirectory {
    let start = Intent.start(
      isForced: configuration.forceNewCluster, keepsWayBack: configuration.wayBack.target != .off,
      mayRebuild: configuration.repair.attemptsPerHour > 0)
    var failingSince: Instant?
    return try DataDirectory.prepare(configuration.directory, for: start, options: options) {
      let since = failingSince ?? .now
      failingSince = since
      guard Instant.now - since < configuration.readErrorTimeout else { return false }
      log.warn("the member cannot read all its files, and tries again; check the device")
      blockThread(for: configuration.electionTimeout)
      return true
    }
  }

  private var options: BackendOptions {
    var options = BackendOptions(noSync: configuration.unsafeNoFsync)
    options.sharesFiles = configuration.sharesFiles
    return options
  }

  /// A store of etcd does not say which patch the other members run. But this member must apply the
  /// entries that it has missed as they did, before it can record their release in the log.
  private func ruleOfEtcdPeers(of member: MemberID, _ membership: Membership) throws
    -> RecordedRule?
  {
    guard membership.versions.rule == nil, membership.versions.oldestEtcd != nil,
      membership.members.count > 1
    else { return nil }
    let (members, timeout) = (membership.members, configuration.electionTimeout)
    let pages = try LoopRuntime.run(dialing: dialing, log: log) {
      try await $0.versionPages(of: members, but: member, timeout: timeout)
    }
    let etcd = pages.compactMap(VersionAnswer.init(page:)).filter(\.isEtcd)
    return RecordedRule(assumedFrom: etcd.map(\.server))
  }

  // MARK: - Start

  package func load(_ plan: MemberStart.Plan, from directory: DataDirectory) throws -> MemberStorage
  {
    switch plan {
    case .restart: return try restart(directory)
    case _ where !directory.isEmpty:
      throw StorageError(
        "data was put into \(directory.layout.path) while the member was joining; start the member "
          + "again to use that data")
    case .join(let cluster): return try join(cluster, in: directory)
    case .found(let identities):
      self.log.info("bootstrapping cluster", ("members", identities.members.map(\.id.hex)))
      let log = try WriteAheadLog.create(
        directory: directory.layout.wal,
        metadata: WALMetadata(nodeID: identities.localID, clusterID: identities.clusterID))
      return try bootstrap(identities, log: log, backend: try directory.store(options: options))
    }
  }

  /// The first start of a member of a new cluster: every member writes the same first entries.
  private func bootstrap(
    _ identities: InitialIdentities, log: sending WriteAheadLog, backend: Backend
  ) throws -> MemberStorage {
    let entries = identities.entries
    let hardState = HardState(term: Term.founding, vote: 0, commit: LogIndex(entries.count))
    log.append(hardState: hardState, entries: entries)
    try log.flush(sync: true)
    return try assemble(
      log: log, backend: backend, hardState: hardState, entries: entries, isAtFounding: true)
  }

  /// The first start of a member of a running cluster: its log is empty, and so is its membership,
  /// which keeps it from voting before it has learnt who the others are.
  private func join(_ cluster: ExistingCluster, in directory: DataDirectory) throws -> MemberStorage
  {
    self.log.info(
      "joining a running cluster", ("cluster-id", cluster.id.hex),
      ("members", cluster.members.map(\.id.hex)))
    let backend = try directory.store(options: options)
    let log = try WriteAheadLog.create(
      directory: directory.layout.wal,
      metadata: WALMetadata(nodeID: cluster.local, clusterID: cluster.id))
    return try assemble(log: log, backend: backend, joining: cluster)
  }

  /// Every later start: the WAL says who this member is and where it was.
  private func restart(_ directory: DataDirectory) throws -> MemberStorage {
    try Damage.requireNoDivergence(configuration, log: self.log)
    let isForced = configuration.forceNewCluster
    let (log, recovered, backend) = try directory.open(options: options, log: self.log)
    if configuration.initialClusterState == .new, recovered.isUntouched {
      // The first start was interrupted between creating the WAL and writing its first entries.
      let source = InitialClusterSource(configuration: configuration, log: self.log)
      let identities = try LoopRuntime.run(dialing: dialing, log: self.log) {
        try await source.newCluster($0)
      }
      if identities.localID == recovered.metadata.nodeID {
        return try bootstrap(identities, log: log, backend: backend)
      }
    }
    return try assemble(
      log: log, backend: backend, hardState: recovered.hardState, base: recovered.snapshot,
      entries: recovered.entries, isNew: false,
      isAtFounding: recovered.isAtFounding && !isForced, previous: directory.tie)
  }

  /// Defragments the store if its free space reaches the threshold (`--bootstrap-defrag-...`).
  private func defragmentAtStart(_ backend: Backend) throws {
    let threshold = configuration.bootstrapDefragBytes
    let free = backend.sizeBytes - backend.sizeInUseBytes
    guard threshold > 0 else { return }
    guard free >= threshold else {
      return self.log.info(
        "Skipping defragmentation", ("current-db-size-bytes", backend.sizeBytes),
        ("current-db-size-in-use-bytes", backend.sizeInUseBytes),
        ("bootstrap-defrag-threshold-bytes", threshold))
    }
    self.log.info(
      "defragmenting at start", ("path", backend.directory), ("size-bytes", backend.sizeBytes),
      ("size-in-use-bytes", backend.sizeInUseBytes), ("threshold-bytes", threshold))
    let start = Instant.now
    try StoreLoader.finishCompaction(of: backend, failed: failed)
    try backend.beginDefragment()
    while try !backend.continueDefragment(maxBytes: Backend.copySliceBytes) {}
    try backend.finishDefragment()
    self.log.info(
      "finished defragmenting directory", ("path", backend.directory),
      ("current-db-size-bytes", backend.sizeBytes),
      ("took", Instant.now - start))
  }

  /// Between two checkpoints of a lease, as in etcd.
  private static let leaseCheckpointInterval: Duration = .seconds(300)

  private func assemble(
    log: sending WriteAheadLog, backend: Backend, hardState: HardState = HardState(),
    base: SnapshotMetadata = SnapshotMetadata(), entries: [Entry] = [], isNew: Bool = true,
    isAtFounding: Bool = false, previous: WALTie? = nil, joining: ExistingCluster? = nil
  ) throws -> MemberStorage {
    let owner = log.metadata
    let (member, cluster) = (owner.nodeID, owner.clusterID)
    log.places = backend.entryPlaces
    try defragmentAtStart(backend)
    let electionTimeout = configuration.electionTimeout
    let lessor = Lessor(
      ttlMin: Lessor.ttlMin(electionTimeout: electionTimeout),
      retryPeriod: configuration.requestTimeout,
      checkpointInterval: configuration.featureGates.isEnabled(.leaseCheckpoint)
        ? Self.leaseCheckpointInterval : nil)
    let settings = Machine.Settings(
      member: member, cluster: cluster, maxLearners: configuration.maxLearners,
      everAdded: joining?.everAdded)
    var machine = try StoreLoader.load(
      backend: backend, settings: settings, lessor: lessor, position: base, failed: failed)
    // A store with a damaged value has no hash, and reports that once it runs.
    if !isNew, !configuration.forceNewCluster,
      configuration.featureGates.isEnabled(.initialCorruptCheck),
      let hash = try? machine.kv.hashKV(0, job: .hashingHistory(of: backend))
    {
      let (peers, timeout) = (machine.membership.members.map(\.peer), configuration.requestTimeout)
      try LoopRuntime.run(dialing: dialing, log: self.log) {
        try await InitialCorruptCheck.run(hash, of: owner, peers: peers, timeout: timeout, $0)
      }
    }
    var (hardState, base, entries, previous) = (hardState, base, entries, previous)
    if configuration.forceNewCluster, !isNew {
      let (forced, raisesRevision) = try planForcedStart(
        machine, hardState: hardState, base: base, entries: entries)
      hardState = forced.hardState
      if raisesRevision {
        // Without a tie, a store that is ahead of its WAL can look like that of another cluster.
        previous = try WALTie.renew(in: log, previous: previous, origin: previous?.origin)
        machine.setWALTie(previous?.encoded)
        base = try raiseRevision(forced, of: consume machine, in: backend)
        log.append(snapshot: base)
        log.append(hardState: hardState, entries: [])
        try log.flush(sync: true)
        entries = []
        machine = try StoreLoader.load(
          backend: backend, settings: settings, lessor: lessor, position: base, failed: failed)
      } else {
        log.append(hardState: hardState, entries: forced.appended)
        try log.flush(sync: true)
        entries = forced.kept + forced.appended
      }
    }
    let applied = machine.applied
    // Only now, because the previous release must still be able to start after a failure above.
    try backend.upgradeFormat(log: self.log)
    try machine.kv.store.buffers.renew()
    machine.assume(try joining?.rule ?? ruleOfEtcdPeers(of: member, machine.membership))
    if !machine.lessor.missingLeases.isEmpty {
      self.log.warn(
        "failed to attach a lease: keys name leases that are not in the store, and stay until they are "
          + "deleted",
        (
          "lease-ids",
          machine.lessor.missingLeases.sorted().prefix(10).map { UInt64(bitPattern: $0).hex }
        ))
    }
    let revision = machine.kv.currentRevision
    let membership = machine.membership
    let confState = membership.confState(applied: applied, entries: entries)
    var start = StartingPoint(
      member: member, applied: machine.lineage, membership, entries: entries,
      hardState: hardState, told: joining?.members ?? [])
    if isAtFounding, confState.voters.count > 1 {
      start.founding = try FoundingData(machine, backend)
    }
    let record = configuration.directory.contradiction
    start.contradiction = try record.read()
    if start.committed.term > start.contradiction?.term ?? .max { try? record.remove() }
    let origin = start.founding?.fingerprint ?? previous?.origin
    let tie = try WALTie.renew(in: log, previous: previous, origin: origin)
    machine.setWALTie(tie?.encoded)
    if let tie, tie.origin != previous?.origin {
      // Once the member has followed a leader, its origin cannot be computed again after a crash.
      var batch = WriteBatch()
      batch.put(.meta, BackendKey.walTie, tie.encoded)
      let (index, term) = (backend.progress.consistentIndex, backend.progress.term)
      do throws(BackendError) {
        try backend.commit(batch, consistentIndex: index, term: term)
      } catch {
        guard error.mayPass else { throw error }
      }
      try machine.kv.store.buffers.renew()
    }
    return MemberStorage(
      member: member, cluster: cluster, log: Handover(log), backend: backend,
      machine: Handover(machine), applied: applied, revision: revision, membership: membership,
      hardState: hardState, base: base, entries: entries, confState: confState, isNew: isNew,
      start: start, origin: origin)
  }
}
