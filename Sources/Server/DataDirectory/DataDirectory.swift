public import ApusBase
public import ApusConfiguration
public import ApusStorage
public import RaftActor
import StoreActor

/// A member's data directory with its ``Survey`` and the ``DirectoryPlan`` for a start or a read.
/// Creating it changes no data.
public struct DataDirectory: Sendable {
  public let layout: MemberDirectory
  /// Apus's store, unless there is none, or it is damaged or superseded.
  let backend: Backend?
  let survey: Survey
  let plan: DirectoryPlan

  /// - Parameter openStore: opens the store in the given directory. It must accept missing values
  ///   (`BackendOptions.isCopy`), because a rollback overwrites those that the store shares with the WAL.
  public init(_ layout: MemberDirectory, for intent: Intent, openStore: (String) throws -> Backend)
    throws
  {
    var survey = try Survey(marksOf: layout)
    let opened = try survey.readBases(layout, openStore: openStore)
    (self.layout, self.survey, plan) = (layout, survey, DirectoryPlan(survey, intent))
    backend = plan.verdict == .etcd ? nil : opened
  }

  /// Whether no member has run in the directory.
  public var isEmpty: Bool { plan.verdict == .empty }

  /// Whether the newest data is in etcd's database.
  public var isEtcds: Bool { plan.verdict.choosesDatabase(survey) }

  /// For a database that is not the recorded export, or lies beside an unusable store.
  public var canEtcdStart: Bool { survey.canResumeDatabase }

  /// The readable export beside a damaged store, and whether it has a checksum.
  public var export: (path: String, isVerified: Bool)? {
    guard let database = survey.database, database.isExport, database.damage == nil else {
      return nil
    }
    return (layout.etcdStore, database.isVerified)
  }

  /// Why a member cannot continue normally from the directory, and what to do. Nil if it can.
  public var problem: String? { plan.verdict.problem(survey, layout) }

  /// The ``problem``, or one in the member list, which does not matter to tools that only take the keys.
  public var problemOfMember: String? {
    guard plan.verdict == .etcd, let learner = survey.database?.mislisted.min() else {
      return problem
    }
    return Verdict.refused(.mislistedLearner(learner)).problem(survey, layout)
  }

  /// Whether a start converts the directory, so that the program that wrote it cannot use it again.
  public var needsConversion: Bool { isEtcds || backend?.format ?? .current != .current }

  /// Nil if there is no WAL.
  public var wal: (owner: MemberID, hardState: HardState, lastIndex: LogIndex)? {
    survey.wal.map { ($0.owner.nodeID, $0.hardState, $0.lastIndex) }
  }

  /// The store's tie to the WAL beside it.
  public var tie: WALTie? {
    guard let store = survey.store, let tie = store.tie, !isEtcds else { return nil }
    // A store that has applied nothing pairs with any WAL, so its tie may be left over from another.
    return store.index > 0 || survey.wal?.runs.contains(tie.run) == true ? tie : nil
  }

  /// The store that a start would continue from, without a change to the directory.
  ///
  /// - Parameter scratch: where a store is built if the current data is in a bbolt file. What a killed
  ///   run has left there is deleted. The caller removes it afterwards.
  /// - Throws: if there is no usable store, or if it is unclear which store is current.
  public func currentStore(scratch: String) throws -> Backend {
    try Directory.removeAll(scratch)
    if plan.verdict == .etcd {
      let recovered = try WALReader(directory: layout.wal, asEtcd: true).recover(isCopy: true)
      try EtcdImport.run(layout, recovered, into: scratch)
      return try Backend.open(directory: scratch)
    }
    if let damage = survey.store?.damage { throw damage }
    guard let backend, !isEtcds, plan.verdict != .refused(.twoStores) || survey.wal == nil else {
      throw StorageError(problem ?? "\(layout.path) holds no data")
    }
    if plan.verdict == .own, let base = survey.wal?.base,
      backend.progress.consistentIndex < base.index
    {
      // Installing would hard-link the file, which needs write access to its file system.
      _ = try ReceivedStore.copy(layout.receivedSnapshot(base.index), into: scratch)
      return try Backend.open(directory: scratch)
    }
    try backend.requireValues()
    return backend
  }
}
