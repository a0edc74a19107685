package import ApusBase
package import ApusDataDirectory
package import ApusStorage
package import RaftActor
package import StoreActor
import Synchronization

/// What a member has on disk when it starts: its identity, its log and its store.
package struct MemberStorage: Sendable {
  package let member: MemberID
  package let cluster: ClusterID
  package let log: Handover<WriteAheadLog>
  package let backend: Backend
  package let machine: Handover<StateMachine<DiskRecords>>
  /// The store's applied index and revision.
  package let applied: LogIndex
  package let revision: Int64
  package let membership: Membership
  package let hardState: HardState
  /// The position before the first entry of the log in memory.
  package let base: SnapshotMetadata
  package let entries: [Entry]
  package let confState: ConfState
  /// Whether this start has founded or joined the cluster.
  package let isNew: Bool
  package let start: StartingPoint
  /// The fingerprint of the data with which this member founded its cluster, if it is known.
  package let origin: UInt64?
}

/// What a member knows about its cluster before it has applied its WAL.
package struct StartingPoint: Sendable {
  package let peers: JoiningPeers
  /// The lineage of the entries that the store and the WAL show to be committed.
  let committed: Lineage
  let lastIndex: LogIndex
  /// Set for a founder of a cluster of several members that has not taken part in it yet.
  package var founding: Founding?
  package var contradiction: Contradiction?
  /// Whether committed entries add this member, as they do for a founder, but the store lacks its client URLs.
  let needsIntroduction: Bool
  /// Whether the store lacks this member's client URLs.
  let isUnlisted: Bool

  /// - Parameter told: the members of the running cluster that this one joins, if it does.
  package init(
    member: MemberID, applied: Lineage, _ membership: Membership, entries: [Entry],
    hardState: HardState, told: [MemberRecord]
  ) {
    committed = applied.following(entries, through: hardState.commit)
    lastIndex = entries.last?.index ?? applied.index
    var (founders, current) = (Membership(), membership)
    for entry in entries where entry.kind == .configurationChange && entry.index > applied.index {
      if entry.term == Term.founding { founders.follow(entry, maxLearners: .max) }
      if entry.index <= hardState.commit { current.follow(entry, maxLearners: .max) }
    }
    peers = JoiningPeers(
      local: member, told: told.map(\.peer), founders: founders.members.map(\.peer),
      removed: current.removed, abandoned: current.abandoned)
    needsIntroduction = current[id: member]?.clientURLs.isEmpty == true
    isUnlisted = membership[id: member]?.clientURLs.isEmpty ?? true
  }

  /// The store may take a while to reach what the WAL showed to be committed at the start.
  func committed(orApplied applied: Lineage) -> Lineage {
    applied.index < committed.index ? committed : applied
  }
}

/// Passes a value from the thread that made it to the one that will own it. It can be taken only once.
package final class Handover<Value>: Sendable {
  private let slot: Mutex<Value?>

  init(_ value: sending Value) { slot = Mutex(value) }

  package func take() -> sending Value {
    let value = slot.withLock { slot in
      let value = slot
      slot = nil
      return value
    }
    guard let value else { preconditionFailure("handed over twice") }
    return value
  }
}

extension Membership {
  /// The configuration with which Raft starts. A store that has applied nothing has none, but the
  /// first entries, which all founders share, list the voters.
  package func confState(applied: LogIndex, entries: [Entry]) -> ConfState {
    guard confState.voters.isEmpty, applied == 0 else { return confState }
    let voters = entries.prefix { $0.kind == .configurationChange && $0.term == Term.founding }
      .compactMap { try? ConfChange(decoding: $0.data).nodeID }
    return ConfState(voters: voters.sorted())
  }
}
