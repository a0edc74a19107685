import ApusBase
public import ApusConfiguration
public import ApusObservability
public import ApusStorage
import Glibc
public import RaftActor

extension DataDirectory {
  /// Examines the directory of a starting member, and creates the subdirectories that it lacks.
  /// The names in the member directory are durable afterwards.
  ///
  /// - Parameter retriesReads: is called if a read has failed, and returns whether to look again.
  /// - Throws: ``StorageError``, the store's damage or the WAL's read error if the member must not start.
  public static func prepare(
    _ layout: MemberDirectory, for start: Intent, options: BackendOptions,
    retriesReads: () -> Bool = { false }
  ) throws -> DataDirectory {
    try make(layout.path, what: "data directory")
    let hasMember = try FileSystem.exists(layout.member)
    if hasMember { try make(layout.member, what: "member directory") }
    let directory = try examine(layout, for: start, options, retriesReads)
    let (survey, verdict) = (directory.survey, directory.plan.verdict)
    if directory.plan.isRefused, let problem = directory.problem {
      throw StorageError(problem, isLoss: verdict.isLoss(survey))
    }
    if !hasMember { try make(layout.member, what: "member directory") }
    // Opening a store syncs the member directory, and one sync covers all the names in it.
    try make(layout.snapshots, what: "snapshot directory", isParentSynced: directory.backend != nil)
    // Before the WAL, so that an interrupted first start never leaves a WAL without a store.
    if !directory.isEtcds { try make(layout.store, what: "store directory", isParentSynced: true) }
    for path in layout.transfers { try? FileSystem.remove(path) }
    return directory
  }

  private static func examine(
    _ layout: MemberDirectory, for start: Intent, _ options: BackendOptions,
    _ retriesReads: () -> Bool
  ) throws -> DataDirectory {
    var options = options
    options.isCopy = true
    let examining = LongJob.Phase("examining the data directory")
    while true {
      let failedReads = FailedReads.count
      let job = LongJob(.start, examining)
      defer { job.end() }
      let directory = try DataDirectory(layout, for: start) { path in
        job.begin(.init("checking the database"), total: Backend.bytesToOpen(directory: path))
        defer { job.begin(examining) }
        return try Backend.open(directory: path, options: options) { job.advance(by: $0) }
      }
      // These two lead to the standby, which looks again by itself.
      if directory.plan.verdict == .refused(.storeDamaged),
        let damage = directory.survey.store?.damage
      {
        throw damage
      }
      if let error = directory.survey.walError, error.isUnreadable || error.isFailedLook {
        throw error
      }
      if FailedReads.count == failedReads || !retriesReads() { return directory }
    }
  }

  /// The store of an empty directory. It is created if it does not exist yet.
  public func store(options: BackendOptions) throws -> Backend {
    try backend ?? Backend.create(directory: layout.store, options: options)
  }

  /// Opens the WAL of a directory that is not empty, and carries out the plan of `prepare`.
  ///
  /// - Returns: a store whose last entry is `recovered.snapshot` or one of `recovered.entries`.
  public func open(
    options: BackendOptions, log: EtcdLogger
  ) throws -> sending (wal: WriteAheadLog, recovered: WALRecovered, backend: Backend) {
    let job = LongJob(.start, .init("preparing the WAL and the store"))
    defer { job.end() }
    // First, because its lock keeps etcd and other members out.
    let opened = try WriteAheadLog.open(
      directory: layout.wal, from: isEtcds ? .max : survey.wal?.base.index ?? .max,
      asEtcd: isEtcds, isCopy: survey.wal?.shortfall != nil,
      isParentSynced: layout.walDirectory == nil)
    try KeptFiles(layout).forgetDescriptionsInUse()
    if let torn = opened.recovered.tornTail {
      log.warn(
        "cut off the end of the log, which was written but never synced",
        ("file", torn.file), ("offset", torn.offset), ("bytes", torn.bytes),
        ("copy", torn.copy ?? ""))
    }
    if let damage = survey.store?.damage?.description ?? survey.database?.damage {
      log.warn(
        "one copy of the data is damaged, so the member uses the other", ("error", damage))
    }
    if !isEtcds, survey.isDatabaseRefuted {
      log.warn(
        "etcd has run on a database that contradicts the store, and may have served damaged data. "
          + "The member uses its store, and takes etcd's writes from the WAL")
    }
    if isEtcds, let file = survey.database,
      file.isExport
        ? !file.isVerified : file.origin == .continued && file.comparison <= .lacks
    {
      log.warn(
        "etcd's database \(file.isExport ? "has no checksum" : "contradicts the store"), and may be "
          + "damaged. Compare the members with \"endpoint hashkv --cluster\", and check the "
          + "users and roles")
    }
    var executor = PlanExecutor(
      layout: layout, log: log, options: options,
      recovered: opened.recovered, backend: backend)
    try executor.run(plan, wal: opened.log)
    let backend = try executor.store()
    try backend.requireValues()
    return (opened.log, executor.recovered ?? opened.recovered, backend)
  }

  /// - Parameter isParentSynced: whether the name is already durable if the directory exists.
  private static func make(
    _ path: String, what: String, isParentSynced: Bool = false
  ) throws(StorageError) {
    do throws(SystemCallError) {
      let isDurable = isParentSynced ? try FileSystem.isDirectory(path) : false
      if !isDurable { try DurableDirectory.make(path) }
    } catch {
      throw StorageError("cannot access \(what): \(error)")
    }
    do { try FileSystem.checkAccess(path, W_OK | X_OK) } catch {
      throw StorageError("cannot write to \(what): \(path): \(error.reason)")
    }
  }
}

extension MemberDirectory {
  /// The snapshot files that were being sent, received or exported when the process exited.
  var transfers: [String] {
    ((try? Directory.names(snapshots)) ?? [])
      .filter { name in ["send-", "client-", "tmp", "db.tmp"].contains { name.hasPrefix($0) } }
      .map { snapshots + "/" + $0 }
  }
}

extension WALRecovered {
  /// Whether the WAL holds a bootstrap or a restore, and no later term unless the member has voted
  /// for itself in it.
  public var isAtFounding: Bool {
    (entries.last?.term ?? snapshot.term) == Term.founding
      && (hardState.term == Term.founding || hardState.vote == metadata.nodeID)
  }
}
