import ApusActors
import ApusBase
import ApusConfiguration
import ApusObservability
import ApusPeerTransport
import Glibc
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
  /// Nothing was ever written to this log but whose it is.
  fileprivate var isUntouched: Bool {
    entries.isEmpty && snapshot.index == 0 && hardState == HardState()
  }
}

/// Why a member cannot start from its data directory. The texts say what to do.
struct StorageError: Error, CustomStringConvertible {
  let description: String

  init(_ description: String) { self.description = description }
}

/// Opens or creates a member's data directory.
struct StorageLoader {
  let configuration: MemberConfiguration
  let initialCluster: InitialClusterSource
  let log: EtcdLogger
  let failed: @Sendable (BackendError) -> Never

  private var directory: MemberDirectory { configuration.directory }
  private var memberDirectory: String { directory.member }
  private var walDirectory: String { directory.wal }
  private var storeDirectory: String { directory.store }
  var snapshotDirectory: String { directory.snapshots }

  /// Where the peer transport puts a store that was received for this entry.
  static func receivedSnapshot(_ index: LogIndex, in directory: String) -> String {
    "\(directory)/\(index.paddedHex).snap.db"
  }

  /// Whether there is a log: then flags about the initial cluster mean nothing any more.
  var hasLog: Bool { WriteAheadLog.exists(directory: walDirectory) }

  /// Makes the directories, and refuses those of others.
  func prepare() throws {
    try makeDirectory(configuration.dataDirectory, what: "data directory")
    guard access(memberDirectory, F_OK) == 0 || access(directory.unfinished, F_OK) != 0 else {
      throw StorageError(
        "a backup was being restored into \(configuration.dataDirectory), and that was interrupted. "
          + "Restore it again; a start now would make an empty member")
    }
    try makeDirectory(memberDirectory, what: "member directory")
    try makeDirectory(snapshotDirectory, what: "snapshot directory")
    if etcdDirectory.isPresent {
      guard hasLog else {
        throw StorageError(
          "\(configuration.dataDirectory) holds a store of etcd, but \(walDirectory) no log that goes "
            + "with it. Nothing was changed. Put the log back (--wal-dir says where it is), or make a "
            + "data directory of the store with etcdutl snapshot restore")
      }
      return removeLeftovers()
    }
    let hasStore = access(storeDirectory, F_OK) == 0
    // A store without anything in it is what an interrupted first start leaves.
    let isFirstStart =
      try !hasLog
      && (!hasStore
        || Backend.open(directory: storeDirectory, options: options).progress.consistentIndex == 0)
    if !isFirstStart, !(hasLog && hasStore) {
      let missing = hasLog ? storeDirectory : walDirectory
      throw StorageError(
        "\(missing) is missing while the rest of the member's data is there. Starting without it "
          + "could lose acknowledged writes; put it back, or remove \(configuration.dataDirectory) "
          + "and let the member join again")
    }
    // Before the log, so that a log without a store is never what an interrupted first start leaves.
    try makeDirectory(storeDirectory, what: "store directory")
    removeLeftovers()
  }

  private func makeDirectory(_ path: String, what: String) throws {
    do throws(PathError) { try DurableDirectory.make(path) } catch {
      throw StorageError("cannot access \(what): \(error)")
    }
    guard access(path, W_OK | X_OK) == 0 else {
      throw StorageError("cannot write to \(what): \(path): \(SystemText.error(errno))")
    }
  }

  /// Files that were on their way to members or clients when the process ended.
  /// A received store stays until it is known not to be needed.
  private func removeLeftovers(includingReceived: Bool = false) {
    for name in (try? Directory.names(snapshotDirectory)) ?? [] {
      let isReceived = name.contains(".snap.db")
      if name.hasPrefix("send-") || name.hasPrefix("client-") || name.hasPrefix("tmp")
        || isReceived && includingReceived
      {
        unlink(snapshotDirectory + "/" + name)
      }
    }
  }

  // MARK: - Start

  /// The first start of a member of a new cluster: every member writes the same first entries.
  func bootstrap(_ identities: InitialIdentities) throws -> MemberStorage {
    let log = try WriteAheadLog.create(
      directory: walDirectory,
      metadata: WALMetadata(nodeID: identities.localID, clusterID: identities.clusterID))
    let backend = try Backend.open(directory: storeDirectory, options: options)
    return try bootstrap(identities, log: log, backend: backend)
  }

  private func bootstrap(
    _ identities: InitialIdentities, log: sending WriteAheadLog, backend: Backend
  ) throws -> MemberStorage {
    let entries = identities.entries
    let hardState = HardState(term: 1, vote: 0, commit: LogIndex(entries.count))
    log.append(hardState: hardState, entries: entries)
    try log.flush(sync: true)
    return try assemble(
      log: log, backend: backend, member: identities.localID, cluster: identities.clusterID,
      hardState: hardState, base: SnapshotMetadata(), entries: entries,
      confState: ConfState(voters: identities.members.map(\.id)), isNew: true)
  }

  /// The first start of a member of a running cluster: its log is empty, and so is its membership,
  /// which keeps it from voting before it has learnt who the others are.
  func join(_ cluster: ExistingCluster) throws -> MemberStorage {
    let backend = try Backend.open(directory: storeDirectory, options: options)
    let log = try WriteAheadLog.create(
      directory: walDirectory,
      metadata: WALMetadata(nodeID: cluster.local, clusterID: cluster.id))
    log.append(hardState: HardState(), entries: [])
    try log.flush(sync: true)
    return try assemble(
      log: log, backend: backend, member: cluster.local, cluster: cluster.id,
      hardState: HardState(), base: SnapshotMetadata(), entries: [], confState: ConfState(),
      isNew: true, joins: cluster.members.map { PeerMember(id: $0.id, urls: $0.peerURLs) },
      oldestRelease: cluster.oldestRelease)
  }

  /// Every later start: the log says who this member is and where it was.
  func restart() throws -> MemberStorage {
    var (log, recovered) = try openLog()
    if let torn = recovered.tornTail {
      self.log.warn(
        "cut off the end of the log, which was written but never synced",
        ("file", torn.file), ("offset", torn.offset), ("bytes", torn.bytes),
        ("copy", torn.copy ?? ""))
    }
    if etcdDirectory.isPresent { try etcdDirectory.takeOver(recovered) }
    let backend = try Backend.open(directory: storeDirectory, options: options)
    let stored = backend.progress.consistentIndex
    if stored < recovered.snapshot.index, !hasReceived(recovered.snapshot) {
      // A store that was copied before the log: the entries between the two are still there as a rule.
      try log.close()
      do throws(WALError) { (log, recovered) = try openLog(from: stored) } catch {
        throw StorageError(
          "the store ends at entry \(stored), the log begins after \(recovered.snapshot.index), and "
            + "what is between them is missing (\(error)). Put back a store and a log that belong "
            + "together, restore a snapshot, or remove \(configuration.dataDirectory) and let the "
            + "member join again")
      }
    }
    try installReceived(recovered.snapshot, into: backend)
    removeLeftovers(includingReceived: true)
    var hardState = recovered.hardState
    if options.isCopy { try dropUncopied(backend, log, &hardState) }
    if configuration.initialClusterState == .new, recovered.isUntouched {
      // The first start was interrupted between making the log and writing its first entries.
      let identities = try initialCluster.newCluster()
      if identities.localID == recovered.metadata.nodeID {
        return try bootstrap(identities, log: log, backend: backend)
      }
    }
    return try assemble(
      log: log, backend: backend, member: recovered.metadata.nodeID,
      cluster: recovered.metadata.clusterID, hardState: hardState,
      base: recovered.snapshot, entries: recovered.entries, confState: nil, isNew: false)
  }

  /// A copy whose tree is newer than its values goes back to the last revision that it has whole.
  private func dropUncopied(
    _ backend: Backend, _ log: WriteAheadLog, _ hardState: inout HardState
  ) throws {
    guard let revision = try backend.firstUncopiedRevision() else { return }
    // Later entries must not be applied over the gap, after a crash either.
    hardState.commit = min(hardState.commit, backend.progress.consistentIndex)
    log.append(hardState: hardState, entries: [])
    try log.flush(sync: true)
    self.log.warn(
      "the newest values are not in this copy: its keys go back to the revision before them",
      ("revision", revision - 1), ("discarded-changes", try backend.removeRecords(from: revision)))
  }

  private var etcdDirectory: EtcdDirectory {
    EtcdDirectory(
      snapshotDirectory: snapshotDirectory, storeDirectory: storeDirectory,
      maxLearners: configuration.maxLearners, options: options, log: self.log)
  }

  private var options: BackendOptions {
    var options = BackendOptions(noSync: configuration.unsafeNoFsync)
    options.isCopy = configuration.forceNewCluster
    return options
  }

  private func openLog(
    from latest: LogIndex = .max
  ) throws(WALError) -> (log: WriteAheadLog, recovered: WALRecovered) {
    // Who makes a new cluster of what is there has no use for what is not.
    try WriteAheadLog.open(
      directory: walDirectory, from: latest, isCopy: configuration.forceNewCluster)
  }

  private func hasReceived(_ snapshot: SnapshotMetadata) -> Bool {
    access(Self.receivedSnapshot(snapshot.index, in: snapshotDirectory), F_OK) == 0
  }

  /// If the log starts behind the store's end, a snapshot was received and its installation interrupted:
  /// the file is still there and is installed now.
  private func installReceived(
    _ snapshot: SnapshotMetadata, into backend: Backend
  ) throws {
    guard backend.progress.consistentIndex < snapshot.index else { return }
    let path = Self.receivedSnapshot(snapshot.index, in: snapshotDirectory)
    log.info("installing a received snapshot", ("path", path), ("index", snapshot.index))
    do {
      try ReceivedStore.check(path, endsAt: snapshot.index)
    } catch {
      throw StorageError(
        "\(error). Remove \(configuration.dataDirectory) and let the member join again")
    }
    _ = try ReceivedStore.install(path, into: backend)
    ReceivedStore.remove(path)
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
      "defragmenting at start", ("path", storeDirectory), ("size-bytes", backend.sizeBytes),
      ("size-in-use-bytes", backend.sizeInUseBytes), ("threshold-bytes", threshold))
    let start = Instant.now
    try backend.beginDefragment()
    while try !backend.continueDefragment(maxBytes: Backend.copySliceBytes) {}
    try backend.finishDefragment()
    self.log.info(
      "finished defragmenting directory", ("path", storeDirectory),
      ("current-db-size-bytes", backend.sizeBytes),
      ("took", Instant.now - start))
  }

  /// Between two checkpoints of a lease, as in etcd.
  private static let leaseCheckpointInterval: Duration = .seconds(300)

  private func assemble(
    log: sending WriteAheadLog, backend: Backend, member: MemberID, cluster: ClusterID,
    hardState: HardState, base: SnapshotMetadata, entries: [Entry], confState: ConfState?,
    isNew: Bool, joins: [PeerMember] = [], oldestRelease: Release? = nil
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
    var (hardState, base, entries) = (hardState, base, entries)
    let last = entries.last?.index ?? base.index
    if applied > last {
      guard configuration.forceNewCluster else {
        throw StorageError(
          "the store holds entry \(applied), the log ends at \(last): entries that this member has "
            + "acknowledged are lost, and it must not vote. If this is a copy that was made while the "
            + "member ran, --force-new-cluster makes a cluster of what it holds; else remove "
            + "\(configuration.dataDirectory) and replace the member (member remove, member add)")
      }
      // A copy whose log is older than its store: it goes on behind the store.
      base = SnapshotMetadata(
        index: applied, term: machine.appliedTerm, confState: machine.membership.confState)
      entries = []
      log.append(snapshot: base)
    }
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
    let isChecked = !isNew && configuration.featureGates.isEnabled(.initialCorruptCheck)
    // A store with a damaged value has no hash, and reports that once it runs.
    let hash = isChecked ? try? machine.kv.hashKV(0) : nil
    return MemberStorage(
      member: member, cluster: cluster, log: Handover(log), backend: backend,
      machine: Handover(machine), applied: applied, revision: revision, membership: membership,
      hardState: hardState, base: base, entries: entries,
      confState: confState ?? bootConfState(membership, applied, entries), isNew: isNew,
      joins: joins,
      initialHash: hash)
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
      ("discarded-entries", entries.count - forced.kept.count))
    return forced
  }

  /// The configuration as of the store. Before the first entries are applied there is none there, but
  /// the bootstrap entries, which all members share, tell it.
  private func bootConfState(
    _ membership: Membership, _ applied: LogIndex, _ entries: [Entry]
  ) -> ConfState {
    let known = membership.confState
    guard known.voters.isEmpty, applied == 0 else { return known }
    let voters = entries.prefix { $0.kind == .configurationChange && $0.term == 1 }
      .compactMap { try? ConfChange(decoding: $0.data).nodeID }
    return ConfState(voters: voters.sorted())
  }
}
