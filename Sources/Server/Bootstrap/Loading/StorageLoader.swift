import ApusBase
import ApusCompatibility
import ApusConfiguration
import ApusDataDirectory
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor

/// Builds a member's state from its ``DataDirectory``.
struct StorageLoader: Sendable {
  typealias Machine = StateMachine<DiskRecords>

  /// What the open files hold. The defaults describe a WAL that has just been created.
  struct Contents: Sendable {
    let owner: WALMetadata
    let backend: Backend
    var hardState = HardState()
    var base = SnapshotMetadata()
    var entries: [Entry] = []
    var tie: WALTie?
    var isNew = true
    /// See `WALRecovered.isAtFounding`.
    var isAtFounding = false
    var joining: ExistingCluster?
  }

  /// Between two checkpoints of a lease, as in etcd.
  private static let leaseCheckpointInterval: Duration = .seconds(300)

  let configuration: MemberConfiguration
  let runtime: any ProtocolRuntime
  let failed: @Sendable (BackendError) -> Never

  var log: EtcdLogger { runtime.log }

  /// - Throws: ``StorageError`` if the member must not start from its directory.
  func prepare() throws -> DataDirectory {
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

  func load(_ plan: StartPlanner.Plan, from directory: DataDirectory) async throws -> MemberStorage
  {
    var (wal, contents) = try await open(plan, in: directory)
    let (owner, backend) = (contents.owner, contents.backend)
    wal.places = backend.entryPlaces
    try defragmentIfDue(backend)

    let stored = try loadStore(contents)
    if let hash = hashToCompare(of: stored, contents) {
      try await InitialCorruptCheck.run(
        hash, of: owner, peers: stored.membership.members.map(\.peer),
        timeout: configuration.requestTimeout, runtime)
    }
    var machine = try forceNewClusterIfAsked(consume stored, &contents, wal)
    // Only now, because the previous release must still be able to start after a failure above.
    try backend.upgradeFormat(log: log)
    try machine.kv.store.buffers.renew()

    machine.assume(try await assumedRule(contents, machine.membership))
    let membership = machine.membership
    warnOfMissingLeases(machine.lessor.missingLeases.sorted())
    let confState = membership.confState(applied: machine.applied, entries: contents.entries)
    let start = try startingPoint(of: machine, contents, confState)

    let origin = start.founding?.data.fingerprint ?? contents.tie?.origin
    let tie = try WALTie.renew(in: wal, previous: contents.tie, origin: origin)
    machine.setWALTie(tie?.encoded)
    if let tie, tie.origin != contents.tie?.origin {
      // Once the member has followed a leader, its origin cannot be computed again after a crash.
      try commit(tie, to: backend)
      try machine.kv.store.buffers.renew()
    }

    let (applied, revision) = (machine.applied, machine.kv.currentRevision)
    return MemberStorage(
      member: owner.nodeID, cluster: owner.clusterID, log: Handover(wal), backend: backend,
      machine: Handover(machine), applied: applied, revision: revision, membership: membership,
      hardState: contents.hardState, base: contents.base, entries: contents.entries,
      confState: confState, isNew: contents.isNew, start: start, origin: origin)
  }

  // MARK: - Opening the files

  private func open(_ plan: StartPlanner.Plan, in directory: DataDirectory) async throws
    -> sending (WriteAheadLog, Contents)
  {
    switch plan {
    case .restart: return try await reopen(directory)
    case _ where !directory.isEmpty:
      throw StorageError(
        "data was put into \(directory.layout.path) while the member was joining; start the member "
          + "again to use that data")
    case .join(let cluster):
      log.info(
        "joining a running cluster", ("cluster-id", cluster.id.hex),
        ("members", cluster.members.map(\.id.hex)))
      // The membership stays empty, which keeps the member from voting before it knows the others.
      let owner = WALMetadata(nodeID: cluster.local, clusterID: cluster.id)
      let backend = try directory.store(options: options)
      let wal = try WriteAheadLog.create(directory: directory.layout.wal, metadata: owner)
      return (wal, Contents(owner: owner, backend: backend, joining: cluster))
    case .found(let founders):
      log.info("bootstrapping cluster", ("members", founders.members.map(\.id.hex)))
      let owner = WALMetadata(nodeID: founders.localID, clusterID: founders.clusterID)
      let wal = try WriteAheadLog.create(directory: directory.layout.wal, metadata: owner)
      let contents = try found(founders, in: wal, directory.store(options: options))
      return (wal, contents)
    }
  }

  private func reopen(_ directory: DataDirectory) async throws -> sending (WriteAheadLog, Contents)
  {
    try Damage.requireNoDivergence(configuration, log: log)
    let (wal, recovered, backend) = try directory.open(options: options, log: log)
    if configuration.initialClusterState == .new, recovered.isUntouched {
      // The first start was interrupted between creating the WAL and writing its first entries.
      let founders = try await InitialClusterSource(configuration: configuration, log: log)
        .newCluster(runtime)
      if founders.localID == recovered.metadata.nodeID {
        let contents = try found(founders, in: wal, backend)
        return (wal, contents)
      }
    }
    let contents = Contents(
      owner: wal.metadata, backend: backend, hardState: recovered.hardState,
      base: recovered.snapshot, entries: recovered.entries, tie: directory.tie, isNew: false,
      isAtFounding: recovered.isAtFounding && !configuration.forceNewCluster)
    return (wal, contents)
  }

  /// Writes the first entries of a new cluster, which are the same on all founders.
  private func found(_ founders: InitialIdentities, in wal: WriteAheadLog, _ backend: Backend)
    throws
    -> Contents
  {
    let entries = founders.entries
    let hardState = HardState(term: Term.founding, vote: 0, commit: LogIndex(entries.count))
    wal.append(hardState: hardState, entries: entries)
    try wal.flush(sync: true)
    return Contents(
      owner: wal.metadata, backend: backend, hardState: hardState, entries: entries,
      isAtFounding: true)
  }

  // MARK: - The other steps, in their order

  /// Defragments the store if its free space reaches the threshold (`--bootstrap-defrag-...`).
  private func defragmentIfDue(_ backend: Backend) throws {
    let threshold = configuration.bootstrapDefragBytes
    let free = backend.sizeBytes - backend.sizeInUseBytes
    guard threshold > 0 else { return }
    guard free >= threshold else {
      return log.info(
        "Skipping defragmentation", ("current-db-size-bytes", backend.sizeBytes),
        ("current-db-size-in-use-bytes", backend.sizeInUseBytes),
        ("bootstrap-defrag-threshold-bytes", threshold))
    }
    log.info(
      "defragmenting at start", ("path", backend.directory), ("size-bytes", backend.sizeBytes),
      ("size-in-use-bytes", backend.sizeInUseBytes), ("threshold-bytes", threshold))
    let start = Instant.now
    try StoreLoader.finishCompaction(of: backend, failed: failed)
    try backend.beginDefragment()
    while try !backend.continueDefragment(maxBytes: Backend.copySliceBytes) {}
    try backend.finishDefragment()
    log.info(
      "finished defragmenting directory", ("path", backend.directory),
      ("current-db-size-bytes", backend.sizeBytes),
      ("took", Instant.now - start))
  }

  func loadStore(_ contents: Contents) throws -> sending Machine {
    let lessor = Lessor(
      ttlMin: Lessor.ttlMin(electionTimeout: configuration.electionTimeout),
      retryPeriod: configuration.requestTimeout,
      checkpointInterval: configuration.featureGates.isEnabled(.leaseCheckpoint)
        ? Self.leaseCheckpointInterval : nil)
    let settings = Machine.Settings(
      member: contents.owner.nodeID, cluster: contents.owner.clusterID,
      maxLearners: configuration.maxLearners, everAdded: contents.joining?.everAdded)
    return try StoreLoader.load(
      backend: contents.backend, settings: settings, lessor: lessor, position: contents.base,
      failed: failed)
  }

  /// Nil if this start makes no ``InitialCorruptCheck``.
  private func hashToCompare(of machine: Machine, _ contents: Contents) -> KeyValueHash? {
    guard !contents.isNew, !configuration.forceNewCluster,
      configuration.featureGates.isEnabled(.initialCorruptCheck)
    else { return nil }
    // A store with a damaged value has no hash, and reports that once it runs.
    return try? machine.kv.hashKV(0, job: .hashingHistory(of: contents.backend))
  }

  /// A store of etcd does not say which patch the other members run. But this member must apply the
  /// entries that it has missed as they did, before it can record their release in the log.
  private func assumedRule(_ contents: Contents, _ membership: Membership) async throws
    -> RecordedRule?
  {
    if let rule = contents.joining?.rule { return rule }
    guard membership.versions.rule == nil, membership.versions.oldestEtcd != nil,
      membership.members.count > 1
    else { return nil }
    let pages = try await runtime.versionPages(
      of: membership.members, but: contents.owner.nodeID, timeout: configuration.electionTimeout)
    let etcd = pages.compactMap(VersionAnswer.init(page:)).filter(\.isEtcd)
    return RecordedRule(assumedFrom: etcd.map(\.server))
  }

  private func warnOfMissingLeases(_ ids: [Int64]) {
    guard !ids.isEmpty else { return }
    log.warn(
      "failed to attach a lease: keys name leases that are not in the store, and stay until they are "
        + "deleted", ("lease-ids", ids.prefix(10).map { UInt64(bitPattern: $0).hex }))
  }

  /// Also deletes a stored contradiction once the member has committed in a later term.
  private func startingPoint(of machine: Machine, _ contents: Contents, _ confState: ConfState)
    throws -> StartingPoint
  {
    var start = StartingPoint(
      member: contents.owner.nodeID, applied: machine.lineage, machine.membership,
      entries: contents.entries, hardState: contents.hardState,
      told: contents.joining?.members ?? [])
    if contents.isAtFounding, confState.voters.count > 1 {
      let data = try FoundingData(machine, contents.backend)
      start.founding = Founding(of: contents.owner.nodeID, with: data, contents.hardState)
    }
    let record = configuration.directory.contradiction
    start.contradiction = try record.read()
    if start.committed.term > start.contradiction?.term ?? .max { try? record.remove() }
    return start
  }

  private func commit(_ tie: WALTie, to backend: Backend) throws {
    var batch = WriteBatch()
    batch.put(.meta, BackendKey.walTie, tie.encoded)
    let (index, term) = (backend.progress.consistentIndex, backend.progress.term)
    do throws(BackendError) {
      try backend.commit(batch, consistentIndex: index, term: term)
    } catch {
      guard error.mayPass else { throw error }
    }
  }
}

extension WALRecovered {
  /// Whether the WAL holds nothing but its owner.
  fileprivate var isUntouched: Bool {
    entries.isEmpty && snapshot.index == 0 && hardState == HardState()
  }
}
