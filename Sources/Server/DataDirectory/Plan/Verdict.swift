import ApusBase
import ApusStorage
import RaftActor

/// The base from which a data directory continues. It is a pure function of the ``Survey``.
///
/// A base counts if the WAL continues it. A database that etcd has advanced beyond the store wins,
/// unless the store proves it damaged.
/// Otherwise the store does, because it has checksums, and failing that, the database. Who touched a
/// file last proves nothing.
enum Verdict: Equatable, Sendable {
  /// No member has run in it.
  case empty
  /// etcd's database.
  case etcd
  /// Apus's store.
  case own
  /// Apus's store, but the end of the WAL is missing, as in a copy of a running member.
  /// Only `--force-new-cluster` can use it, because the member may have forgotten what it acknowledged.
  case incompleteCopy(isStoreAhead: Bool)
  case refused(Refusal)

  enum Refusal: Equatable, Sendable {
    case interruptedRestore
    case walMissing
    case storeMissing
    case storeDamaged
    case receivedSnapshotDamaged
    case databaseUnsupported
    case mislistedLearner(MemberID)
    case noSpaceForWayBack(needed: Int64)
    case etcdStoreWithoutWAL
    case etcdStoreUnreadable
    /// etcd's store ends outside the entries that the WAL covers.
    case etcdStoreMismatch
    case walUnreadable
    case gap
    case foreignWAL(reason: String)
    /// Nothing proves which of the two stores holds the data that the operator wants.
    case twoStores
    /// A restore has written `member/wal`, and `--wal-dir` names another WAL.
    case twoWALs
    case walPredatesRestore
  }

  /// - Parameter mayRebuild: whether an export may take the place of a damaged store.
  init(_ survey: Survey, mayRebuild: Bool) {
    let database = survey.database
    let hasRival = database?.isExport == false
    if survey.hasUnfinishedRestore, survey.store == nil, database == nil {
      self = .refused(.interruptedRestore)
    } else if survey.walError == nil, survey.hasRivalWAL {
      self = .refused(.twoWALs)
    } else if survey.canResumeDatabase, survey.isStoreSuperseded(mayRebuild: mayRebuild) {
      self = database?.refusal == nil ? .etcd : .refused(.databaseUnsupported)
    } else if survey.store?.damage != nil {
      self = .refused(.storeDamaged)
    } else if survey.walError != nil {
      self = .refused(survey.store != nil && hasRival ? .twoStores : .walUnreadable)
    } else if survey.wal == nil {
      let isBlank = database == nil && survey.store?.isBlank ?? true
      self = isBlank ? .empty : .refused(survey.store == nil ? .etcdStoreWithoutWAL : .walMissing)
    } else if let pairing = survey.pairing, survey.isDatabaseLeftover {
      self.init(pairing, survey)
    } else if database == nil || database?.damage != nil {
      self = .refused(database == nil ? .storeMissing : .etcdStoreUnreadable)
    } else if survey.store == nil {
      self = .refused(survey.isRestoredOverWAL ? .walPredatesRestore : .etcdStoreMismatch)
    } else {
      self = .refused(.twoStores)
    }
  }

  private init(_ pairing: Pairing, _ survey: Survey) {
    self =
      switch pairing {
      case .together where survey.receivedDamage != nil: .refused(.receivedSnapshotDamaged)
      case .together:
        survey.canResumeStore && !survey.isDatabaseBeyondWAL
          ? .own : .incompleteCopy(isStoreAhead: false)
      case .storeAhead: .incompleteCopy(isStoreAhead: true)
      case .gap: .refused(.gap)
      case .foreign(let reason): .refused(.foreignWAL(reason: reason))
      }
  }

  /// Tools read the newer base even if no member could start, as when the WAL is elsewhere.
  func choosesDatabase(_ survey: Survey) -> Bool {
    guard case .refused(let refusal) = self, let database = survey.database else {
      return self == .etcd
    }
    guard let store = survey.store, !store.isBlank, refusal != .databaseUnsupported else {
      return true
    }
    return database.origin == .continued && database.index > store.index
  }

  /// See ``StorageError/isLoss``.
  func isLoss(_ survey: Survey) -> Bool {
    switch self {
    case .incompleteCopy, .refused(.gap), .refused(.walMissing), .refused(.storeMissing),
      .refused(.receivedSnapshotDamaged):
      true
    case .refused(.walUnreadable): survey.walError?.isLoss ?? false
    case .refused(.foreignWAL):
      // A volume that is mounted after a rejoin brings back the files of the member's former ID.
      survey.store?.tie.map {
        $0.owner.clusterID == survey.wal?.owner.clusterID && $0.owner != survey.wal?.owner
      } ?? false
    case .empty, .etcd, .own, .refused: false
    }
  }
}

extension Survey {
  /// Nil unless both the store and the WAL can be read.
  var pairing: Pairing? {
    guard let store, store.damage == nil, let wal else { return nil }
    return Pairing(store, wal)
  }

  var canResumeStore: Bool { pairing == .together && wal?.shortfall == nil }

  var isDatabaseBeyondWAL: Bool {
    database?.damage == nil && database?.index ?? 0 > wal?.lastIndex ?? 0
  }

  /// Old segments of another WAL do not matter if the store has just been imported from the database.
  private var hasMixedWALs: Bool {
    let isImport =
      store?.tie == nil && store?.index == database?.index && database?.comparison == .contains
    return wal?.isSpliced == true && !isImport
  }

  var canResumeDatabase: Bool {
    guard let database, database.damage == nil, let log = etcdWAL, wal != nil, !hasMixedWALs,
      !isRestoredOverWAL
    else { return false }
    return database.index < log.newestSnapshot
      ? log.hasReceivedSnapshot : database.index <= log.lastIndex
  }

  /// Whether etcd has continued a damaged export, while the store and the WAL still hold everything.
  var isDatabaseRefuted: Bool {
    guard let store, let database, database.origin == .continued, database.refusal == nil else {
      return false
    }
    return database.comparison <= .lacks && canResumeStore && store.tie != nil && !store.isDamaged
      && !hasDiverged && !database.hasMisledClients
  }

  /// Whether a database that the WAL continues takes precedence over the store.
  fileprivate func isStoreSuperseded(mayRebuild: Bool) -> Bool {
    guard let store, let database, let wal, !hasInterruptedImport else { return true }
    // etcd creates a blank database even if its start then fails.
    guard database.index > 0 || database.hasKeys || wal.runs.isEmpty && isMaintained else {
      return false
    }
    // A peer's store is better than an export without a checksum, but a sole member has no peer.
    let isTrusted = !hasDiverged && (database.isVerified || wal.firstMembers.count == 1)
    let isRebuilt = store.isDamaged && mayRebuild && isTrusted
    if canResumeStore {
      return database.origin == .continued && database.index > store.index && !isDatabaseRefuted
        || store.isBlank && (isTrusted || !database.isExport) || isRebuilt && database.isExport
    }
    // A WAL without runs is from before the takeover, and was copied back with its database.
    if database.isExport, !wal.runs.isEmpty {
      // Only Apus has run, so a WAL that ends early has lost what the member has acknowledged.
      return wal.shortfall == nil && (pairing == nil ? isRebuilt : pairing == .gap && !hasDiverged)
    }
    // Without a tie, a mismatch may also mean that the WAL is incomplete.
    return isMaintained || store.isBlank || pairing == .gap
      || store.tie != nil && pairing?.isForeign == true || store.damage != nil && wal.runs.isEmpty
  }

  /// Whether the store can be judged as if there were no database.
  fileprivate var isDatabaseLeftover: Bool {
    guard let database, let store, let wal, !database.isExport else { return true }
    // etcd may have gone on with a file that only cannot be read now.
    guard database.damage == nil else { return pairing != .gap }
    guard database.index > 0 || database.hasKeys else { return true }
    guard pairing == .together, !hasMixedWALs, database.index <= wal.lastIndex else {
      return false
    }
    if isMaintained, !isRestoredOverWAL,
      database.origin == .continued || database.comparison != .contradicts
    {
      return true
    }
    // A takeover renames the file before it ties the store. So beside a tied store the file is new,
    // and it is harmless only if etcd built it by running on this same WAL.
    guard store.tie == nil else { return store.index <= database.index }
    return database.comparison != .contradicts && database.index <= store.index
      && wal.shortfall == nil
  }

  /// Whether a first start imported a restored database, and ended before it had deleted the file.
  /// The store must not be used, because it shares its long values with that file, in which etcd or
  /// a copy may have overwritten them. No member has run on the store, or it would have a tie.
  var hasInterruptedImport: Bool {
    guard let store, let database, database.origin != .export else { return false }
    return store.tie == nil && store.term == Term.founding && pairing == .together
      && database.index >= store.index
  }

  /// A restored store has no tie, and its index is so low that the member's old WAL seems to continue
  /// it. A mere copy in `member/wal` either ends with the other WAL, or the store has passed its end.
  fileprivate var hasRivalWAL: Bool {
    guard let end = defaultWALEnd else { return false }
    return end == database?.index && end != wal?.lastIndex
  }

  /// Whether a restore wrote the database, and the entries that would be replayed over it are older.
  fileprivate var isRestoredOverWAL: Bool {
    guard let database, let wal = etcdWAL ?? wal, case let index = database.index, index > 0,
      index < wal.lastIndex
    else { return false }
    // The founding entries only add members, so they cannot have written keys.
    let isFounding =
      index > wal.base.index && wal.terms[Int(index - wal.base.index) - 1] == Term.founding
    guard database.hasFoundingSnapshot || database.hasKeys && isFounding else { return false }
    // A restore records its snapshot in its own WAL, and a takeover retires this file before it
    // marks that WAL with a run.
    return wal.newestSnapshot < index || !wal.runs.isEmpty
  }
}
