import ApusBase
public import ApusConfiguration
public import ApusObservability
public import ApusStorage
import Glibc
public import RaftActor
import StoreActor

// What a starting member does with its directory. Each step is atomic and durable, and after a crash
// the next start reaches a verdict that continues with the remaining steps.

extension DataDirectory {
  /// Examines the directory of a starting member, and creates the subdirectories that it lacks.
  /// The names in the member directory are durable afterwards.
  ///
  /// - Parameter isForced: `--force-new-cluster`, which accepts an incomplete copy.
  /// - Throws: ``StorageError`` if the member must not start.
  public static func prepare(
    _ layout: MemberDirectory, options: BackendOptions, isForced: Bool
  ) throws -> DataDirectory {
    try make(layout.path, what: "data directory")
    let hasMember = Path.exists(layout.member)
    if hasMember { try make(layout.member, what: "member directory") }
    let directory = try DataDirectory(layout) { try openStore($0, options) }
    if let problem = directory.problem {
      guard isForced, case .incompleteCopy = directory.verdict else {
        throw StorageError(problem, isLoss: directory.verdict.isLoss(directory.facts))
      }
    }
    if !hasMember { try make(layout.member, what: "member directory") }
    // Opening a store syncs the member directory, and one sync covers all the names in it.
    try make(layout.snapshots, what: "snapshot directory", isParentSynced: directory.backend != nil)
    // Before the WAL, so that an interrupted first start never leaves a WAL without a store.
    if !directory.isEtcds { try make(layout.store, what: "store directory", isParentSynced: true) }
    directory.removeTransfers { name in
      ["send-", "client-", "tmp", "db.tmp"].contains { name.hasPrefix($0) }
    }
    return directory
  }

  /// The store of a directory that is not etcd's. It is created if it does not exist yet.
  public func store(options: BackendOptions) throws(BackendError) -> Backend {
    if let backend { return backend }
    return try Self.openStore(layout.store, options)
  }

  /// Opens the WAL and the store of a directory that is not empty. It takes over etcd's store, completes
  /// the installation of a received snapshot, and repairs a copy. The directory must come from `prepare`.
  ///
  /// - Parameter keepsEtcdStore: whether etcd must still be able to start after a takeover.
  /// - Returns: a store whose last entry is `recovered.snapshot` or one of `recovered.entries`.
  public func open(
    options: BackendOptions, isForced: Bool, maxLearners: Int, keepsEtcdStore: Bool = false,
    log: EtcdLogger
  ) throws -> sending (wal: WriteAheadLog, recovered: WALRecovered, backend: Backend) {
    // First, because its lock keeps etcd and other members out.
    let opened = try WriteAheadLog.open(
      directory: layout.wal, from: isEtcds ? .max : facts.wal?.base.index ?? .max,
      asEtcd: isEtcds, isCopy: facts.wal?.shortfall != nil,
      isParentSynced: layout.walDirectory == nil)
    var recovered = opened.recovered
    try KeptFiles(layout).forgetDescriptionsInUse()
    if let torn = recovered.tornTail {
      log.warn(
        "cut off the end of the log, which was written but never synced",
        ("file", torn.file), ("offset", torn.offset), ("bytes", torn.bytes),
        ("copy", torn.copy ?? ""))
    }
    // No member has run on such a database, so it only duplicates the backup that it came from.
    let isRestored =
      recovered.snapshot.index > 0 && recovered.isAtFounding && facts.etcd?.index != nil
    if isEtcds {
      try takeOver(
        recovered, maxLearners: maxLearners, options: options,
        isDisposable: isRestored && !keepsEtcdStore, log: log)
    }
    let etcdFiles = EtcdFiles(layout)
    // A crash may have interrupted an earlier takeover right after its import.
    let isImported =
      isEtcds || facts.etcd?.precedesStore == true && facts.etcd?.index == facts.store?.index
    if isImported, keepsEtcdStore {
      try etcdFiles.adopt()
    } else if facts.etcd != nil {
      try retireEtcdStore(isRedundant: isRestored, log: log)
    }
    let backend = try store(options: options)
    if backend.progress.consistentIndex < recovered.snapshot.index {
      let path = layout.receivedSnapshot(recovered.snapshot.index)
      log.info(
        "installing a received snapshot", ("path", path), ("index", recovered.snapshot.index))
      try installReceived(recovered.snapshot.index, into: backend)
    }
    // Otherwise etcd may still need one, and the next export removes them.
    if !etcdFiles.areMaintained { removeTransfers { $0.contains(".snap.db") } }
    if isForced { try restoreLostValues(backend, log: log) }
    if verdict == .incompleteCopy(isStoreAhead: true) {
      try etcdFiles.discard(isRedundant: false)
      try dropUncopiedRevisions(backend, log: log)
      let (index, term) = backend.progress
      let membership = try StoreLoader.membership(backend: backend, position: SnapshotMetadata())
      recovered.snapshot = SnapshotMetadata(
        index: index, term: term, confState: membership.confState)
      recovered.entries = []
      opened.log.append(snapshot: recovered.snapshot)
    }
    try backend.requireValues()
    return (opened.log, recovered, backend)
  }

  /// Missing values are checked later, when the directory is known to be this store's.
  private static func openStore(
    _ path: String, _ options: BackendOptions
  ) throws(BackendError) -> Backend {
    var options = options
    options.isCopy = true
    return try Backend.open(directory: path, options: options)
  }

  // MARK: - etcd's store

  private func takeOver(
    _ recovered: WALRecovered, maxLearners: Int, options: BackendOptions, isDisposable: Bool,
    log: EtcdLogger
  ) throws {
    let hasStore = Backend.exists(directory: layout.store) || EtcdFiles(layout).areMaintained
    // A copy of this store holds all that it does, once a WAL with its last entry is replayed.
    let isCopied =
      facts.etcd?.continuesExport == true && facts.wal?.shortfall == nil
      && Pairing(reading: layout) == .together
    let isUnchangedImport = facts.hasInterruptedImport && facts.etcd?.containsStore == true
    let isRedundant = (isCopied || isUnchangedImport) && !KeptFiles(layout).hasDamagedStores
    let moved = hasStore ? try KeptFiles.markObsolete(layout.store) : nil
    if let moved, isRedundant {
      try Directory.removeAll(moved)
    } else if let moved {
      log.warn(
        "etcd has run on this directory, or its files were put back, so the store of Apus is obsolete "
          + "and was moved aside",
        ("path", layout.store), ("moved-to", moved))
    }
    log.info(
      "taking over a data directory of etcd", ("path", layout.etcdStore),
      ("consistent-index", facts.etcd?.index ?? 0))
    let contents = try EtcdStore(layout).importStore(
      into: layout.store, recovered, maxLearners: maxLearners, options: options,
      isDisposable: isDisposable)
    log.info(
      "took over a data directory of etcd", ("path", layout.etcdStore),
      ("last-revision", contents.lastRevision?.main ?? 0), ("records", contents.recordCount))
  }

  /// Frees the name `snap/db`, so that a backup job that copies the file fails instead of saving old data.
  private func retireEtcdStore(isRedundant: Bool, log: EtcdLogger) throws {
    let file = layout.etcdStore
    if isRedundant {
      try Directory.removeAll(file)
      return try DurableDirectory.syncName(of: file)
    }
    let moved = try KeptFiles.markObsolete(file)
    log.warn(
      "etcd's store is no longer updated and was renamed. It still holds the data of the takeover, "
        + "including keys deleted since. Make backups with \"snapshot save\"",
      ("path", file), ("moved-to", moved))
  }

  // MARK: - Repairs

  /// Installs the snapshot that the member had received, but not installed, when it exited.
  func installReceived(_ index: LogIndex, into backend: Backend) throws {
    let path = layout.receivedSnapshot(index)
    do { try ReceivedStore.check(path, endsAt: index) } catch {
      throw StorageError(
        "\(error). Move \(layout.path) aside and replace the member (member remove, member add)",
        isLoss: true)
    }
    do throws(BackendError) { _ = try ReceivedStore.install(path, into: backend) } catch {
      guard case .diskFull = error, EtcdFiles(layout).areMaintained else { throw error }
      try EtcdFiles(layout).discard(isRedundant: true)
      _ = try ReceivedStore.install(path, into: backend)
    }
  }

  private func restoreLostValues(_ backend: Backend, log: EtcdLogger) throws {
    var lost = try LostValues(of: backend)
    guard !lost.isEmpty else { return }
    let reader = WALReader(directory: layout.wal)
    for segment in try reader.segments() {
      _ = try reader.forEachRecord(in: segment) { (record) throws(WALError) in
        if record.kind == .entry, let entry = try? Entry(decoding: record.data) { lost.take(entry) }
      }
      try lost.commit()
    }
    log.warn("restored lost values from the WAL", ("values", lost.restoredCount))
  }

  /// Takes a copy whose LMDB file is newer than its value files back to its last complete revision.
  private func dropUncopiedRevisions(_ backend: Backend, log: EtcdLogger) throws {
    guard let revision = try backend.firstUncopiedRevision() else { return }
    let count = try backend.removeRecords(from: revision)
    log.warn(
      "the newest values are not in this copy: its keys go back to the revision before them",
      ("revision", revision - 1), ("discarded-changes", count))
  }

  // MARK: - Files

  /// - Parameter isParentSynced: whether the name is already durable if the directory exists.
  private static func make(
    _ path: String, what: String, isParentSynced: Bool = false
  ) throws(StorageError) {
    let isDurable = isParentSynced && Path.isDirectory(path)
    do throws(SystemCallError) { if !isDurable { try DurableDirectory.make(path) } } catch {
      throw StorageError("cannot access \(what): \(error)")
    }
    guard access(path, W_OK | X_OK) == 0 else {
      throw StorageError("cannot write to \(what): \(path): \(SystemText.error(errno))")
    }
  }

  /// Removes snapshot files that were being sent or received when the process exited.
  private func removeTransfers(where matches: (String) -> Bool) {
    for name in (try? Directory.names(layout.snapshots)) ?? [] where matches(name) {
      unlink(layout.snapshots + "/" + name)
    }
  }
}

extension WALRecovered {
  /// Whether the WAL holds a bootstrap or a restore, and the member has neither followed a leader nor
  /// voted for another member since.
  public var isAtFounding: Bool {
    (entries.last?.term ?? snapshot.term) == Term.founding
      && (hardState.term == Term.founding || hardState.vote == metadata.nodeID)
  }
}
