public import ApusBase
public import RaftActor

/// What a caller wants to do with a data directory.
public enum Intent: Sendable {
  /// - Parameters:
  ///   - isForced: `--force-new-cluster`, which accepts an incomplete copy.
  ///   - mayRebuild: whether the export may take the place of a damaged store.
  case start(isForced: Bool, keepsWayBack: Bool, mayRebuild: Bool)
  case read(mayRebuild: Bool)
  /// Put a peer's snapshot in the place of the damaged store that `copy` describes.
  case repair(_ copy: DataCopy, SnapshotMetadata, HardState, Lineage, ClusterID)
  /// Empty the directory for a new member.
  case rejoin(DataCopy)
  /// Delete the kept files whose content a member with this history holds.
  case freeSpace(Lineage, ClusterID)
  /// Put an export that ends at this entry in the place of etcd's database.
  case publishExport(LogIndex)
  /// - Parameter stored: the store's last entry, or nil if the store is damaged.
  case closeWayBack(stored: LogIndex?)
  /// etcd would ignore that the store was outvoted, and serve its export.
  case keepEtcdOut
}

/// Why data is redundant. Every step that destroys data needs one, and only this file makes them.
struct Proof: Equatable, Sendable, CustomStringConvertible {
  let description: String

  fileprivate init(_ reason: String) { description = reason }
}

/// A refusal, or the steps that fulfil an ``Intent``. It is a pure function of the ``Survey``.
///
/// After a crash at any step, the plan of the next start ends with the same data.
struct DirectoryPlan: Equatable, Sendable {
  enum Step: Equatable, Sendable {
    case setStoreAside
    /// With a description, a later plan may prove the files redundant.
    case setDamagedStoreAside(DataCopy?)
    /// Builds a store, and only then renames it over the present one.
    case importDatabase(replacingStore: Proof, sharesFile: Bool)
    /// From then on the database counts as an export, which the next one may replace.
    case recordDatabase(Proof)
    /// Without a proof, the file is set aside.
    case removeDatabase(Proof?)
    case publishDraft(replacingDatabase: Proof?)
    case stopMaintainingDatabase
    case adoptDownload(SnapshotMetadata, HardState)
    case installReceived(LogIndex, replacingStore: Proof)
    case dropReceived(through: LogIndex, Proof)
    case restoreLostValues
    /// Makes the WAL of an incomplete copy begin at the store's last entry.
    case continueFromStore
    case removeMember(DataCopy?, Proof?)
    case dropKept(String, Proof)
  }

  private(set) var verdict = Verdict.own
  private(set) var isRefused = false
  private(set) var steps: [Step] = []

  init(_ survey: Survey, _ intent: Intent) {
    let exported = survey.database?.origin == .export ? Proof("it is an export of the store") : nil
    switch intent {
    case .read(let mayRebuild): verdict = Verdict(survey, mayRebuild: mayRebuild)
    case .start(let isForced, let keepsWayBack, let mayRebuild):
      let hasSpace = survey.freeBytes >= ExportSpace.bytes(forCopyOf: survey.database?.bytes ?? 0)
      verdict = Verdict(survey, mayRebuild: mayRebuild && hasSpace)
      start(survey, isForced: isForced, keepsWayBack: keepsWayBack)
    case .repair(let copy, let snapshot, let hardState, let lineage, let cluster):
      // The store is damaged, so its export may be the last intact copy of what it held.
      let isRedundant =
        survey.isDatabaseCovered(by: copy) && copy.isRedundant(beside: lineage, of: cluster)
      close(survey, isRedundant ? exported : nil)
      steps += [
        .adoptDownload(snapshot, hardState),
        .setDamagedStoreAside(survey.isDescribed(by: copy) ? copy : nil),
      ]
    case .rejoin(let copy):
      let isDescribed = !survey.hasUndescribedFiles && survey.isDescribed(by: copy)
      let proof = isDescribed && !copy.holdsWrites ? Proof("no client has written to it") : nil
      steps = [.removeMember(isDescribed ? copy : nil, proof)]
    case .freeSpace(let lineage, let cluster):
      steps = survey.described.filter { $0.value.isRedundant(beside: lineage, of: cluster) }.keys
        .sorted().map { .dropKept($0, Proof("the cluster holds all its writes")) }
    case .publishExport(let index):
      let proof = survey.database?.index ?? 0 <= index ? exported : nil
      steps = [.publishDraft(replacingDatabase: proof), Self.dropReceived(through: index)]
    case .closeWayBack(let stored):
      close(survey, stored == nil ? nil : exported)
      if let stored { steps.append(Self.dropReceived(through: stored)) }
    case .keepEtcdOut: if survey.database == nil || exported != nil { close(survey, exported) }
    }
  }

  private mutating func start(_ survey: Survey, isForced: Bool, keepsWayBack: Bool) {
    switch verdict {
    case .empty: return
    case .etcd: takeOver(survey, keepsWayBack: keepsWayBack, isForced: isForced)
    case .own: resume(survey, keepsWayBack: keepsWayBack, isForced: isForced)
    case .incompleteCopy where isForced: resume(survey, keepsWayBack: keepsWayBack, isForced: true)
    case .incompleteCopy, .refused: isRefused = true
    }
    guard !isRefused, !keepsWayBack, !survey.isMaintained else { return }
    // A later snapshot has never reached the WAL, so the leader sends it again.
    steps.append(.dropReceived(through: .max, Proof("the WAL continues the store")))
  }

  private mutating func takeOver(_ survey: Survey, keepsWayBack: Bool, isForced: Bool) {
    guard let database = survey.database else { return }
    // A forced start removes the other members. But a learner that passes for a voter would tell the
    // old voters of their removal, and so stop a cluster that may be healthy.
    let mislisted = database.mislisted.filter { !isForced || $0 == survey.wal?.owner.nodeID }
    if let learner = mislisted.min() {
      (verdict, isRefused) = (.refused(.mislistedLearner(learner)), true)
      return
    }
    let proof = Self.redundancyOfStore(survey, database)
    // The old store is freed only when the new one is complete.
    let (copy, freed) = (
      ExportSpace.bytes(forCopyOf: database.bytes), proof == nil ? 0 : survey.storeBytes
    )
    let needed = max(copy, ExportSpace.bytes(forTakeoverOf: database.bytes) - freed)
    if !keepsWayBack, survey.freeBytes < copy, proof != nil, survey.store?.tie != nil {
      verdict = .own
      return resume(survey, keepsWayBack: false, isForced: false)
    }
    if keepsWayBack, !database.isExport, survey.freeBytes < needed {
      (verdict, isRefused) = (.refused(.noSpaceForWayBack(needed: needed)), true)
      return
    }
    if proof == nil {
      // A rollback also damages the values that the store shares with the WAL.
      let isDamaged = survey.store?.isDamaged == true && survey.pairing ?? .together == .together
      steps = [isDamaged ? .setDamagedStoreAside(nil) : .setStoreAside]
    }
    let imported = Proof("the store was built from it")
    // No member has run on a restored database, so it only duplicates the backup that it came from.
    let isDisposable = !keepsWayBack && survey.etcdWAL?.isRestored == true
    steps += [
      .importDatabase(replacingStore: proof ?? Proof("it was set aside"), sharesFile: isDisposable),
      keepsWayBack ? .recordDatabase(imported) : .removeDatabase(isDisposable ? imported : nil),
    ]
  }

  private static func isStoreContinued(_ survey: Survey) -> Bool {
    survey.canResumeStore && !survey.hasDiverged && survey.database?.origin == .continued
  }

  private static func redundancyOfStore(_ survey: Survey, _ database: Survey.Database) -> Proof? {
    guard let store = survey.store, !store.isBlank else { return Proof("it holds no data") }
    guard !survey.hasDiverged, database.index >= store.index else { return nil }
    if survey.hasInterruptedImport, database.comparison == .contains {
      return Proof("the database has all its records")
    }
    return isStoreContinued(survey) && database.comparison >= .agrees
      ? Proof("the database continues it, and their records are equal") : nil
  }

  private mutating func resume(_ survey: Survey, keepsWayBack: Bool, isForced: Bool) {
    let isStoreAhead = verdict == .incompleteCopy(isStoreAhead: true)
    if isStoreAhead || survey.isDatabaseBeyondWAL {
      close(survey, nil)
    } else if let database = survey.database, database.origin != .export {
      // A file that is not kept current must lose its name, or backup jobs would copy old data.
      let stays =
        (keepsWayBack || survey.isMaintained) && survey.canResumeDatabase
        && (database.comparison >= .agrees || survey.store?.isBlank == true && database.isExport)
      let proof = Proof("the store and the WAL continue it")
      steps.append(stays ? .recordDatabase(proof) : .removeDatabase(nil))
    }
    if let base = survey.wal?.base.index, survey.store?.index ?? 0 < base {
      steps.append(.installReceived(base, replacingStore: Proof("the WAL has recorded it")))
    }
    if isForced { steps.append(.restoreLostValues) }
    if isStoreAhead { steps.append(.continueFromStore) }
  }

  /// The `.snap` files stay, because they make etcd refuse to start. Without them, it would replay
  /// the WAL of a restored cluster into an empty database, and serve that.
  private mutating func close(_ survey: Survey, _ proof: Proof?) {
    if survey.database != nil { steps.append(.removeDatabase(proof)) }
    if survey.isMaintained { steps.append(.stopMaintainingDatabase) }
  }

  private static func dropReceived(through index: LogIndex) -> Step {
    .dropReceived(through: index, Proof("the store has passed it"))
  }
}

extension Survey {
  /// An export may hold entries that a damaged store and a shortened WAL no longer show.
  fileprivate func isDatabaseCovered(by copy: DataCopy) -> Bool {
    database.map { $0.origin == .export && $0.index <= copy.commit } ?? true
  }

  /// Whether a history that holds the entries of `copy` makes the files redundant. Being outvoted does
  /// not prove that the majority's data is the right one.
  fileprivate func isDescribed(by copy: DataCopy) -> Bool {
    !hasDiverged && isDatabaseCovered(by: copy)
  }
}
