import ApusBase
import RaftActor

/// How Apus's store relates to the WAL beside it.
enum Pairing: Equatable {
  /// The WAL continues the store.
  case together
  /// The WAL begins after the store's last entry.
  case gap
  /// The store has applied entries that the WAL lacks.
  case storeAhead
  /// They come from different members, clusters or histories.
  case foreign(reason: String)

  init(_ store: Survey.Store, _ wal: Survey.WAL) {
    if let reason = Self.otherOwner(store, wal) {
      self = .foreign(reason: reason)
    } else if store.index < wal.base.index {
      self = wal.hasReceivedSnapshot ? .together : .gap
    } else if let reason = Self.otherHistory(store, wal) {
      self = .foreign(reason: reason)
    } else if store.index > wal.lastIndex {
      self = .storeAhead
    } else if let term = Self.conflictingTerm(store, wal) {
      // A copy of the WAL may end in uncommitted entries that a later leader replaced.
      let isUncommitted = store.tie != nil && store.index > wal.hardState.commit
      self =
        isUncommitted
        ? .storeAhead
        : .foreign(
          reason: "entry \(store.index) has term \(store.term) in the store and \(term) in the WAL")
    } else {
      self = .together
    }
  }

  var isForeign: Bool { if case .foreign = self { true } else { false } }

  private static func otherOwner(
    _ store: Survey.Store, _ wal: Survey.WAL
  ) -> String? {
    guard store.index > 0, let owner = store.tie?.owner, owner != wal.owner else { return nil }
    return "the store belongs to member \(owner.nodeID.hex) of cluster \(owner.clusterID.hex), "
      + "the WAL to member \(wal.owner.nodeID.hex) of cluster \(wal.owner.clusterID.hex)"
  }

  private static func otherHistory(
    _ store: Survey.Store, _ wal: Survey.WAL
  ) -> String? {
    guard store.index > 0 else { return nil }
    if let tie = store.tie {
      return wal.runs.contains(tie.run)
        ? nil : "the WAL has no record of the run that last wrote the store"
    }
    if store.term > Term.founding, wal.hardState.term <= Term.founding {
      return "the WAL is that of a cluster that has never run, as a restore creates it"
    }
    // A store remembers every member that it ever had, as a current or as a removed one.
    let isKnown =
      store.members.isEmpty || wal.firstMembers.isEmpty
      || !store.members.isDisjoint(with: wal.firstMembers)
    return isKnown ? nil : "they have no member in common"
  }

  /// The WAL's term at the store's last entry, if it contradicts the store.
  private static func conflictingTerm(
    _ store: Survey.Store, _ wal: Survey.WAL
  ) -> Term? {
    // etcd 3.4 does not maintain the term in its store, so a snapshot from it has none or an old one.
    guard store.index > wal.base.index else {
      return store.term > wal.base.term ? wal.base.term : nil
    }
    let term = wal.terms[Int(store.index - wal.base.index) - 1]
    let isOld = store.term < term && (store.term == 0 || store.index == wal.newestSnapshot)
    return store.term == term || isOld ? nil : term
  }
}
