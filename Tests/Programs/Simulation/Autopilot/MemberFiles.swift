import ApusBase
import ApusBootstrap
import ApusDataDirectory
import RaftActor
import StoreActor

/// A member's files in the `autopilot` layer. The WAL is written synchronously and never trimmed; the
/// store lags.
struct MemberFiles {
  enum WALState: Equatable {
    case intact
    case damaged(readableCount: Int)
    /// Its volume is not mounted yet.
    case unmounted
    case movedAside
  }

  let id: MemberID
  let cluster: ClusterID
  var hardState = HardState()
  var entries: [Entry] = []
  var stored: (lineage: Lineage, membership: Membership) = (Lineage(), Membership())
  var wal = WALState.intact
  var isStoreDamaged = false
  /// An operator has moved the damaged store out of the directory.
  var isStoreMissing = false
  var retirement: Retirement?
  var contradiction: Contradiction?
  var damagedValue: (revision: Revision, isMendable: Bool)?
  var forceMark: ForceFlag.Mark?

  var walError: WALError? {
    if case .damaged = wal { .corrupt(file: "wal", offset: 0, reason: "") } else { nil }
  }

  var owner: WALMetadata { WALMetadata(nodeID: id, clusterID: cluster) }

  var readableWAL: WALRecovered? {
    var recovered = WALRecovered(
      metadata: owner, hardState: hardState, snapshot: SnapshotMetadata(), entries: entries)
    switch wal {
    case .intact: break
    case .damaged(let count):
      recovered.entries = Array(entries.prefix(count))
      recovered.hardState.commit = min(hardState.commit, recovered.lastIndex)
    case .unmounted, .movedAside: return nil
    }
    return recovered
  }

  /// What the production code reads from them.
  var copy: DataCopy {
    DataCopy(
      store: isStoreDamaged ? nil : stored.lineage, storeOwner: isStoreDamaged ? nil : owner,
      members: isStoreDamaged ? [] : stored.membership.members, wal: readableWAL,
      isWALWhole: wal == .intact, contradiction: contradiction)
  }

  private var readableStoreIndex: LogIndex { isStoreDamaged ? 0 : stored.lineage.index }

  /// The entries that can still be read.
  var readable: ArraySlice<Entry> {
    entries.prefix(Int(max(readableStoreIndex, readableWAL?.lastIndex ?? 0)))
  }

  /// Those of them that the files show to be committed.
  var committed: ArraySlice<Entry> {
    entries.prefix(Int(max(readableStoreIndex, readableWAL?.hardState.commit ?? 0)))
  }
}
