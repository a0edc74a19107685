import ApusBase
import RaftActor

/// What a data directory is. A pure function of the ``DirectoryFacts``.
enum Verdict: Equatable, Sendable {
  /// No member has run in it.
  case empty
  /// etcd or a restore wrote it last. A store of Apus in it predates that and is obsolete.
  case etcd
  /// Apus wrote it last. A store of etcd in it is a leftover that holds nothing else.
  case own
  /// Apus wrote it, but the end of the WAL is missing, as in a copy of a running member.
  /// Only `--force-new-cluster` can use it, because the member may have forgotten what it acknowledged.
  case incompleteCopy(isStoreAhead: Bool)
  case refused(Refusal)

  enum Refusal: Equatable, Sendable {
    case interruptedRestore
    case walMissing
    case storeMissing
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

  init(_ facts: DirectoryFacts) {
    let isBlank = facts.etcd == nil && (facts.store?.index ?? 0) == 0
    if facts.hasUnfinishedRestore, facts.store == nil, facts.etcd == nil {
      self = .refused(.interruptedRestore)
    } else if facts.walError != nil {
      self = .refused(facts.store != nil && facts.etcd != nil ? .twoStores : .walUnreadable)
    } else if facts.hasRivalWAL {
      self = .refused(.twoWALs)
    } else if facts.hasInterruptedImport {
      self = .etcd
    } else if let wal = facts.wal {
      self = Self.judge(facts.store, facts.etcd, wal)
    } else {
      self = isBlank ? .empty : .refused(facts.store == nil ? .etcdStoreWithoutWAL : .walMissing)
    }
  }

  /// See ``StorageError/isLoss``.
  func isLoss(_ facts: DirectoryFacts) -> Bool {
    switch self {
    case .incompleteCopy, .refused(.gap), .refused(.walMissing), .refused(.storeMissing): true
    case .refused(.walUnreadable): facts.walError?.isLoss ?? false
    case .refused(.foreignWAL):
      // A volume that is mounted after a rejoin brings back the files of the member's former ID.
      facts.store?.tie.map {
        $0.owner.clusterID == facts.wal?.owner.clusterID && $0.owner != facts.wal?.owner
      } ?? false
    case .empty, .etcd, .own, .refused: false
    }
  }

  private static func judge(
    _ store: DirectoryFacts.Store?, _ etcd: DirectoryFacts.Etcd?, _ wal: DirectoryFacts.WAL
  ) -> Verdict {
    guard let store else {
      guard let etcd else { return .refused(.storeMissing) }
      guard etcd.index != nil else { return .refused(.etcdStoreUnreadable) }
      if etcd.wasRestored(after: wal) { return .refused(.walPredatesRestore) }
      return etcd.isContinued(by: wal) ? .etcd : .refused(.etcdStoreMismatch)
    }
    let pairing = Pairing(store, wal)
    if let etcd, !etcd.isLeftover(beside: store, wal, pairing) {
      // Without a tie, a mismatch may also mean that the WAL is incomplete.
      let isObsolete = store.index == 0 || pairing == .gap || store.tie != nil && pairing.isForeign
      return isObsolete && etcd.isContinued(by: wal) && !wal.isSpliced
        ? .etcd : .refused(.twoStores)
    }
    switch pairing {
    case .together: return wal.shortfall == nil ? .own : .incompleteCopy(isStoreAhead: false)
    case .storeAhead: return .incompleteCopy(isStoreAhead: true)
    case .gap: return .refused(.gap)
    case .foreign(let reason): return .refused(.foreignWAL(reason: reason))
    }
  }
}

extension DirectoryFacts {
  /// Whether a first start imported a restored database, and ended before it had deleted the file.
  /// The store must not be used, because it shares its long values with that file, in which etcd or
  /// a copy may have overwritten them. No member has run on the store, or it would have a tie.
  var hasInterruptedImport: Bool {
    guard let store, let wal, let etcd, let index = etcd.index, store.tie == nil,
      store.term == Term.founding, Pairing(store, wal) == .together, !wal.isSpliced
    else { return false }
    return index >= store.index && etcd.isContinued(by: wal)
  }

  /// A restored store has no tie, and its index is so low that the member's old WAL seems to continue
  /// it. A mere copy in `member/wal` either ends with the other WAL, or the store has passed its end.
  fileprivate var hasRivalWAL: Bool {
    guard let end = defaultWALEnd else { return false }
    return end == etcd?.index && end != wal?.lastIndex
  }
}

extension DirectoryFacts.Etcd {
  fileprivate func isContinued(by wal: DirectoryFacts.WAL) -> Bool {
    guard let index, !wasRestored(after: wal) else { return false }
    return index < wal.newestSnapshot ? wal.hasReceivedSnapshot : index <= wal.lastIndex
  }

  /// Whether a restore wrote this file, and the entries that would be replayed over it are older.
  fileprivate func wasRestored(after wal: DirectoryFacts.WAL) -> Bool {
    guard let index, index > 0, index < wal.lastIndex, !continuesExport else { return false }
    // The founding entries only add members, so they cannot have written keys.
    let isFounding =
      index > wal.base.index && wal.terms[Int(index - wal.base.index) - 1] == Term.founding
    guard hasFoundingSnapshot || hasKeys && isFounding else { return false }
    // A restore records its snapshot in its own WAL, and a takeover retires this file before it
    // marks that WAL with a run.
    return wal.newestSnapshot < index || !wal.runs.isEmpty
  }

  /// Whether Apus's store and the WAL hold everything that this file holds.
  fileprivate func isLeftover(
    beside store: DirectoryFacts.Store, _ wal: DirectoryFacts.WAL, _ pairing: Pairing
  ) -> Bool {
    // etcd creates a blank store even if its start then fails.
    guard let index, index > 0 || hasKeys else { return true }
    guard pairing == .together, !wal.isSpliced else { return false }
    // A takeover renames the file before it ties the store. So beside a tied store the file is new,
    // and it is harmless only if etcd built it by running on this same WAL.
    guard store.tie == nil else { return store.index <= index && index <= wal.lastIndex }
    return precedesStore && index <= store.index && wal.shortfall == nil
  }
}
