import ApusBase
public import ApusConfiguration
public import ApusObservability
import ApusStorage
import RaftActor
import StoreActor

/// Carries out a ``DirectoryPlan``. It decides nothing, and each step is durable when it ends.
struct PlanExecutor: Sendable {
  let layout: MemberDirectory
  let log: EtcdLogger
  // Only the steps of a start need these four.
  var options = BackendOptions()
  var recovered: WALRecovered?
  var backend: Backend?
  /// Where the steps have put what they have set aside.
  var kept: [String] = []
  var hasImported = false

  private var files: EtcdFiles { EtcdFiles(layout) }

  mutating func run(_ plan: DirectoryPlan, wal: WriteAheadLog? = nil) throws {
    for step in plan.steps { try run(step, wal) }
  }

  /// Creates a store only if the survey has found none, and no step has made one.
  /// Missing values are checked when the plan has been carried out.
  mutating func store() throws(BackendError) -> Backend {
    if let backend { return backend }
    options.isCopy = true
    let opened =
      hasImported
      ? try Backend.open(directory: layout.store, options: options)
      : try Backend.create(directory: layout.store, options: options)
    backend = opened
    return opened
  }

  private mutating func run(_ step: DirectoryPlan.Step, _ wal: WriteAheadLog?) throws {
    switch step {
    case .setStoreAside: try setAside(layout.store)
    case .setDamagedStoreAside(let copy):
      let target = try KeptFiles.freeName(KeptFiles(layout).storeStem)
      try Backend.setAside(directory: layout.store, into: target)
      // If the store is on another file system, the database is safe where it is.
      if let database = kept.last { try? move(database, to: target + "/db") }
      if let copy { try? KeptFiles.description(in: target).write(copy) }
      report(layout.store, keptAs: target)
    case .importDatabase(let proof, let sharesFile):
      log.info("taking over a data directory of etcd", ("path", layout.etcdStore))
      let contents = try EtcdImport.run(
        layout, recovered, into: layout.store, replacingStore: proof,
        options: options, sharesFile: sharesFile)
      hasImported = true
      log.info(
        "took over a data directory of etcd", ("path", layout.etcdStore),
        ("consistent-index", contents.consistentIndex),
        ("last-revision", contents.lastRevision?.main ?? 0), ("records", contents.recordCount))
    case .recordDatabase: try files.recordDatabase()
    case .removeDatabase(nil): try setAside(layout.etcdStore)
    case .removeDatabase(let proof?): try drop(layout.etcdStore, proof)
    case .publishDraft(let proof):
      // A crash may leave either of the two files.
      let paths = (proof == nil ? [] : [layout.etcdStore]) + [files.draft]
      try files.record.write(paths.map(EtcdFiles.Fingerprint.init))
      if proof == nil, try FileSystem.isNameTaken(layout.etcdStore) {
        try setAside(layout.etcdStore)
      }
      try DurableDirectory.rename(files.draft, to: layout.etcdStore, replacing: proof != nil)
    case .stopMaintainingDatabase: try files.record.remove()
    case .adoptDownload(let snapshot, let hardState):
      // An interrupted repair may have left the same snapshot there.
      let received = layout.receivedSnapshot(snapshot.index)
      try DurableDirectory.rename(StoreReplacement(layout).download, to: received, replacing: true)
      wal?.append(snapshot: snapshot)
      try wal?.flush(sync: true)
      wal?.append(hardState: hardState, entries: [])
      try wal?.close()
    case .installReceived(let index, _): try installReceived(index)
    case .dropReceived(let index, _):
      ReceivedStore.removeOvertaken(in: layout.snapshots, stored: index, keepsForEtcd: false)
    case .restoreLostValues: try store().restoreLostValues(from: layout.wal, log: log)
    case .continueFromStore:
      let end = try store().dropUncopiedRevisions(log: log)
      recovered?.snapshot = end
      recovered?.entries = []
      wal?.append(snapshot: end)
    case .removeMember(let copy, let proof):
      for target in try moveMember() {
        if let proof { try drop(target, proof) } else { kept.append(target) }
        if let copy, proof == nil { try? KeptFiles.description(in: target).write(copy) }
      }
    case .dropKept(let path, let proof): try drop(path, proof)
    }
  }

  private mutating func installReceived(_ index: LogIndex) throws {
    let (path, backend) = (layout.receivedSnapshot(index), try store())
    log.info("installing a received snapshot", ("path", path), ("index", index))
    do throws(BackendError) { _ = try ReceivedStore.install(path, into: backend) } catch {
      guard case .diskFull = error, try files.areMaintained else { throw error }
      try layout.carryOut(.closeWayBack(stored: backend.progress.consistentIndex), log: log)
      _ = try ReceivedStore.install(path, into: backend)
    }
  }

  /// The files of a `--wal-dir` stay inside it, because it may be a mount point. After a crash,
  /// calling this again completes the work.
  private func moveMember() throws -> [String] {
    let names = KeptFiles(layout)
    let suffix = try KeptFiles.freeSuffix(of: [names.memberStem, names.walStem].compactMap { $0 })
    var moves = [(source: layout.member, target: names.memberStem + suffix)]
    // Spare segments are empty, and their space is what the new WAL needs.
    for name in try Directory.namesIfPresent(layout.wal)
    where name.hasSuffix(".tmp") && Int(name.dropLast(4)) != nil {
      try Directory.removeAll("\(layout.wal)/\(name)")
    }
    if let walStem = names.walStem, try FileSystem.exists(layout.wal) {
      let staging = names.walStaging
      if try FileSystem.exists(staging) { try move(staging, to: KeptFiles.freeName(staging)) }
      for name in try Directory.names(layout.wal)
      where [".wal", ".tmp", ".broken"].contains(where: name.hasSuffix) {
        try DurableDirectory.make(staging)
        try move("\(layout.wal)/\(name)", to: "\(staging)/\(name)")
      }
      moves.insert((staging, walStem + suffix), at: 0)
    }
    try moves.removeAll { try !FileSystem.exists($0.source) }
    for (source, target) in moves { try move(source, to: target) }
    return moves.map(\.target)
  }

  private func drop(_ path: String, _ proof: Proof) throws {
    try Directory.removeAll(path)
    try DurableDirectory.syncName(of: path)
    log.info("deleted a redundant copy of the data", ("path", path), ("reason", "\(proof)"))
  }

  private mutating func setAside(_ path: String) throws {
    let target = try KeptFiles.freeName(path + KeptFiles.obsoleteSuffix)
    try move(path, to: target)
    report(path, keptAs: target)
  }

  private mutating func report(_ path: String, keptAs target: String) {
    kept.append(target)
    log.warn(
      "set aside a copy of the data that is no longer used. It is not proved redundant, and "
        + "holds keys that are deleted later", ("path", path), ("moved-to", target))
  }

  private func move(_ source: String, to target: String) throws {
    try DurableDirectory.rename(source, to: target)
    try DurableDirectory.syncName(of: source)
  }
}

extension MemberDirectory {
  /// For the intents that choose no store. A start and a read go through ``DataDirectory``.
  ///
  /// - Returns: the new paths of what was set aside.
  @discardableResult
  public func carryOut(_ intent: Intent, log: EtcdLogger) throws -> [String] {
    var executor = PlanExecutor(layout: self, log: log)
    try executor.run(DirectoryPlan(Survey(marksOf: self), intent))
    return executor.kept
  }

  public func hasSteps(for intent: Intent) -> Bool {
    (try? DirectoryPlan(Survey(marksOf: self), intent).steps.isEmpty) == false
  }
}
