import ApusActors
import ApusBase
import ApusConfiguration
import ApusDataDirectory
import ApusIntegrity
import ApusObservability
import ApusPeerTransport
import ApusStorage
import RaftActor
import StoreActor
import Synchronization

/// What a member has on disk when it starts: its identity, its log and its store.
struct MemberStorage {
  let member: MemberID
  let cluster: ClusterID
  let log: Handover<WriteAheadLog>
  let backend: Backend
  let machine: Handover<StateMachine<DiskRecords>>
  /// What the store holds.
  let applied: LogIndex
  let revision: Int64
  /// Of the entries that the store and the WAL show to be committed.
  let committed: Lineage
  let membership: Membership
  let hardState: HardState
  /// The position before the first entry of the log in memory.
  let base: SnapshotMetadata
  let entries: [Entry]
  let confState: ConfState
  let isNew: Bool
  /// The members of a running cluster that this one joins; empty at any other start.
  let joins: [PeerMember]
  /// Of the newest revision, if it is to be compared with the peers' before the member goes on.
  let initialHash: KeyValueHash?
  /// Set for a founder of a cluster of several members that has not taken part in it yet.
  let founding: FoundingData?
  /// The fingerprint of the data with which this member founded its cluster, if it is known.
  let origin: UInt64?
}

/// Carries a value from the thread that made it to the one that will own it: taken once.
final class Handover<Value>: Sendable {
  private let slot: Mutex<Value?>

  init(_ value: sending Value) { slot = Mutex(value) }

  func take() -> sending Value {
    let value = slot.withLock { slot in
      let value = slot
      slot = nil
      return value
    }
    guard let value else { preconditionFailure("handed over twice") }
    return value
  }
}

extension WALRecovered {
  /// Whether the WAL holds nothing but its owner.
  fileprivate var isUntouched: Bool {
    entries.isEmpty && snapshot.index == 0 && hardState == HardState()
  }
}

/// Builds a member's state from its ``DataDirectory``.
struct StorageLoader {
  let configuration: MemberConfiguration
  let initialCluster: InitialClusterSource
  let log: EtcdLogger
  let failed: @Sendable (BackendError) -> Never

  var snapshotDirectory: String { configuration.directory.snapshots }

  /// Where the peer transport puts a store that was received for this entry.
  static func receivedSnapshot(_ index: LogIndex, in directory: String) -> String {
    MemberDirectory.receivedSnapshot(index, in: directory)
  }

  /// - Throws: ``StorageError`` if the member must not start from its directory.
  func prepare() throws -> DataDirectory {
    try DataDirectory.prepare(
      configuration.directory, options: options, isForced: configuration.forceNewCluster)
  }

  private var options: BackendOptions {
    var options = BackendOptions(noSync: configuration.unsafeNoFsync)
    options.sharesFiles = configuration.sharesFiles
    return options
  }

  // MARK: - Start

  /// The first start of a member of a new cluster: every member writes the same first entries.
  func bootstrap(_ identities: InitialIdentities, in directory: DataDirectory) throws
    -> MemberStorage
  {
    let log = try WriteAheadLog.create(
      directory: directory.layout.wal,
      metadata: WALMetadata(nodeID: identities.localID, clusterID: identities.clusterID))
    return try bootstrap(identities, log: log, backend: try directory.store(options: options))
  }

  private func bootstrap(
    _ identities: InitialIdentities, log: sending WriteAheadLog, backend: Backend
  ) throws -> MemberStorage {
    let entries = identities.entries
    let hardState = HardState(term: Term.founding, vote: 0, commit: LogIndex(entries.count))
    log.append(hardState: hardState, entries: entries)
    try log.flush(sync: true)
    return try assemble(
      log: log, backend: backend, member: identities.localID, cluster: identities.clusterID,
      hardState: hardState, base: SnapshotMetadata(), entries: entries,
      confState: ConfState(voters: identities.members.map(\.id)), isNew: true, isAtFounding: true)
  }

  /// The first start of a member of a running cluster: its log is empty, and so is its membership,
  /// which keeps it from voting before it has learnt who the others are.
  func join(_ cluster: ExistingCluster, in directory: DataDirectory) throws -> MemberStorage {
    let backend = try directory.store(options: options)
    let log = try WriteAheadLog.create(
      directory: directory.layout.wal,
      metadata: WALMetadata(nodeID: cluster.local, clusterID: cluster.id))
    return try assemble(
      log: log, backend: backend, member: cluster.local, cluster: cluster.id,
      hardState: HardState(), base: SnapshotMetadata(), entries: [], confState: ConfState(),
      isNew: true, joins: cluster.members.map { PeerMember(id: $0.id, urls: $0.peerURLs) },
      oldestRelease: cluster.oldestRelease)
  }

  /// Every later start: the WAL says who this member is and where it was.
  func restart(_ directory: DataDirectory) throws -> MemberStorage {
    try Damage.requireNoDivergence(configuration)
    let isForced = configuration.forceNewCluster
    let (log, recovered, backend) = try directory.open(
      options: options, isForced: isForced, maxLearners: configuration.maxLearners, log: self.log)
    if recovered.entries.isEmpty, recovered.snapshot.index == 0, recovered.hardState.vote == 0 {
      // It knows no peer, so it would never learn that the cluster has given up on it.
      Rejoin(configuration: configuration, log: self.log)?
        .restart(because: "the member was stopped before it had received any data")
    }
    if configuration.initialClusterState == .new, recovered.isUntouched {
      // The first start was interrupted between creating the WAL and writing its first entries.
      let identities = try initialCluster.newCluster()
      if identities.localID == recovered.metadata.nodeID {
        return try bootstrap(identities, log: log, backend: backend)
      }
    }
    return try assemble(
      log: log, backend: backend, member: recovered.metadata.nodeID,
      cluster: recovered.metadata.clusterID, hardState: recovered.hardState,
      base: recovered.snapshot, entries: recovered.entries, confState: nil, isNew: false,
      isAtFounding: recovered.isAtFounding && !isForced, previous: directory.tie)
  }

  /// Gives back what a file has grown by, if that is worth the time (`--bootstrap-defrag-...`).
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
    log: sending WriteAheadLog, backend: Backend, member: MemberID, cluster: ClusterID,
    hardState: HardState, base: SnapshotMetadata, entries: [Entry], confState: ConfState?,
    isNew: Bool, isAtFounding: Bool = false, previous: WALTie? = nil, joins: [PeerMember] = [],
    oldestRelease: Release? = nil
  ) throws -> MemberStorage {
    log.places = backend.entryPlaces
    try backend.upgradeFormat(log: self.log)
    try defragmentAtStart(backend)
    let electionTimeout = configuration.electionTimeout
    let lessor = Lessor(
      ttlMin: Lessor.ttlMin(electionTimeout: electionTimeout),
      retryPeriod: configuration.requestTimeout,
      checkpointInterval: configuration.featureGates.isEnabled(.leaseCheckpoint)
        ? Self.leaseCheckpointInterval : nil)
    var machine = try StoreLoader.load(
      backend: backend,
      settings: .init(member: member, cluster: cluster, maxLearners: configuration.maxLearners),
      lessor: lessor, position: base, failed: failed)
    let applied = machine.applied
    var (hardState, entries) = (hardState, entries)
    if configuration.forceNewCluster, !isNew {
      let forced = try force(
        member, machine.membership, applied, hardState: hardState, base: base, entries: entries)
      log.append(hardState: forced.hardState, entries: forced.appended)
      try log.flush(sync: true)
      hardState = forced.hardState
      entries = forced.kept + forced.appended
    }
    machine.assume(oldestRelease: oldestRelease)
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
    let committed = machine.lineage.following(entries, through: hardState.commit)
    let isChecked = !isNew && configuration.featureGates.isEnabled(.initialCorruptCheck)
    // A store with a damaged value has no hash, and reports that once it runs.
    let hash = isChecked ? try? machine.kv.hashKV(0) : nil
    let confState = confState ?? bootConfState(membership, applied, entries)
    let founding =
      isAtFounding && confState.voters.count > 1 ? try FoundingData(machine, backend) : nil
    let origin = founding?.fingerprint ?? previous?.origin
    machine.setWALTie(try WALTie.renew(in: log, previous: previous, origin: origin)?.encoded)
    return MemberStorage(
      member: member, cluster: cluster, log: Handover(log), backend: backend,
      machine: Handover(machine), applied: applied, revision: revision, committed: committed,
      membership: membership,
      hardState: hardState, base: base, entries: entries,
      confState: confState, isNew: isNew,
      joins: joins, initialHash: hash, founding: founding, origin: origin)
  }

  private func force(
    _ member: MemberID, _ membership: Membership, _ applied: LogIndex, hardState: HardState,
    base: SnapshotMetadata, entries: [Entry]
  ) throws(StorageError) -> ForcedCluster {
    let forced = try ForcedCluster(
      member: member, name: configuration.name,
      advertised: configuration.advertisePeerURLs.map(\.description), membership: membership,
      applied: applied, hardState: hardState, base: base, entries: entries)
    self.log.warn(
      "forcing restart member: it is alone in its cluster from now on. Start it without "
        + "--force-new-cluster the next time, and the other members never again with their old data",
      ("local-member-id", member.hex), ("commit-index", forced.hardState.commit),
      ("removed-members", forced.removed.map(\.hex)),
      ("adopted-entries", entries.count { $0.index > max(hardState.commit, applied) }))
    return forced
  }

  /// The configuration as of the store. Before the first entries are applied there is none there, but
  /// the bootstrap entries, which all members share, tell it.
  private func bootConfState(
    _ membership: Membership, _ applied: LogIndex, _ entries: [Entry]
  ) -> ConfState {
    let known = membership.confState
    guard known.voters.isEmpty, applied == 0 else { return known }
    let voters = entries.prefix { $0.kind == .configurationChange && $0.term == Term.founding }
      .compactMap { try? ConfChange(decoding: $0.data).nodeID }
    return ConfState(voters: voters.sorted())
  }
}
