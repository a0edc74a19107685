import ApusBase
import ApusCompatibility
import ApusDataDirectory
import RaftActor
import StoreActor

/// How an export divides a member's WAL between etcd's store and etcd's WAL.
///
/// After a crash the WAL is ahead of the store. Apus applies the committed entries itself, because
/// etcd might apply them by other rules, or panic on them.
struct ExportPlan {
  /// The entries to apply to the store.
  let committed: [Entry]
  /// The later entries. They stay in the WAL, because a leader may have counted them for a quorum.
  let uncommitted: [Entry]
  let position: SnapshotMetadata
  private(set) var hardState: HardState
  /// As of `position`.
  private(set) var membership: Membership

  /// - Parameter stored: the membership as of `applied`, which is the store's last entry.
  init(
    wal: WALRecovered, applied: LogIndex, stored: Membership, keepsClusterVersion: Bool
  ) throws(StorageError) {
    let commit = min(wal.lastCommitted(after: applied, stored), max(wal.lastIndex, applied))
    guard commit > 0 else { throw Self.unfinished("the member has not received any entry yet") }
    committed = wal.entries.filter { $0.index > applied && $0.index <= commit }
    uncommitted = wal.entries.filter { $0.index > commit }
    if let entry = uncommitted.first(where: { !Self.suitsEveryRelease($0) }) {
      throw Self.unfinished(
        "entry \(entry.index) is not known to be committed, and not every etcd release can apply it"
      )
    }
    membership = committed.reduce(into: stored) { $0.follow($1, maxLearners: .max) }
    guard membership == committed.reduce(into: stored, { $0.follow($1, maxLearners: 1) }) else {
      throw Self.unfinished("the outcome of a recent member add depends on --max-learners")
    }
    // Without the version an older etcd starts too. That is safe if the member is alone, or if the
    // members that still run Apus refuse such a peer.
    if !keepsClusterVersion,
      membership.members.count == 1 || membership.versions.excludesOlderReleases
    {
      membership.versions.clusterVersion = nil
    }
    position = SnapshotMetadata(
      index: commit, term: wal.entries.last { $0.index <= commit }?.term ?? wal.snapshot.term,
      confState: membership.confState)
    hardState = wal.hardState
    hardState.commit = commit
    // A crash can cut the WAL between the first entries of a term and its hard state.
    let lastTerm = uncommitted.last?.term ?? position.term
    if lastTerm > hardState.term { (hardState.term, hardState.vote) = (lastTerm, 0) }
  }

  private static func suitsEveryRelease(_ entry: Entry) -> Bool {
    guard entry.kind == .normal, case .request(let request) = try? EntryPayload(entry.data) else {
      return entry.isPortable
    }
    switch request.kind {
    case .clusterVersionSet, .clusterMemberAttributesSet, .downgradeInfoSet, .downgradeVersionTest,
      .authStatus, nil:
      return false
    default: return true
    }
  }

  private static func unfinished(_ reason: String) -> StorageError {
    StorageError(
      "\(reason). Start the member in its cluster, stop it when it is ready, and export again")
  }
}
