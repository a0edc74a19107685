import ApusBase
import ApusStorage
import RaftActor

/// What a data directory contains, as far as a ``DirectoryPlan`` depends on it: a WAL, the bases
/// from which it can be replayed, and some marks.
struct Survey: Sendable {
  /// Apus's own store.
  struct Store: Sendable {
    /// The last entry applied. Zero for a blank store.
    var index: LogIndex = 0
    var term: Term = 0
    /// Nil until a release that ties stores has committed to it.
    var tie: WALTie?
    /// The current and the removed members.
    var members: Set<MemberID> = []
    /// Why it cannot be opened. Nothing else is known then.
    var damage: BackendError?

    /// It opens, but records are damaged, or their value files are missing. Only examined beside a database.
    var hasLostRecords = false

    var isDamaged: Bool { damage != nil || hasLostRecords }
    var isBlank: Bool { index == 0 && damage == nil }
  }

  struct WAL: Sendable {
    var owner: WALMetadata
    var hardState: HardState
    /// The position before the first entry that was read.
    var base = SnapshotMetadata()
    /// The terms of the entries after `base`.
    var terms: [Term] = []
    /// The newest snapshot record, which is at or after `base`.
    var newestSnapshot: LogIndex = 0
    /// The snapshot that a leader sent for `newestSnapshot` is still in the directory.
    var hasReceivedSnapshot = false
    var runs: Set<RunID> = []
    /// The members at the beginning of what was read.
    var firstMembers: [MemberID] = []
    /// Set if the WAL is readable but contradicts its synced mark.
    var shortfall: WALError?
    /// A segment does not continue the previous one. Only examined if there are two stores.
    var isSpliced = false
    /// A restore has written it, and no member has taken part in a cluster with it.
    var isRestored = false

    var lastIndex: LogIndex { base.index + LogIndex(terms.count) }
  }

  /// How the records of etcd's database relate to those of the store.
  enum Comparison: Comparable, Sendable {
    case contradicts
    /// The database is ahead, but lacks something that etcd cannot have removed.
    case lacks
    /// There is no store, or it is damaged.
    case unknown
    /// They are equal as far as both have them.
    case agrees
    /// The database also has every key, lease, user and role of the store.
    case contains
  }

  /// etcd's database, `member/snap/db`. An export beside a usable store is not read beyond its index.
  struct Database: Sendable {
    enum Origin: CaseIterable, Sendable {
      /// It has the entries of the export that the store has recorded, even if a tool opened it.
      case export
      /// An earlier or a later export, as in a copy of a running member.
      case unrecordedExport
      /// etcd has applied entries to an export.
      case continued
      case unknown
    }

    /// The last entry applied.
    var index: LogIndex = 0
    var origin = Origin.unknown
    var hasKeys = true
    /// There is a `.snap` file for `index` in the founding term, as a restore writes it.
    var hasFoundingSnapshot = false
    var comparison = Comparison.unknown
    /// As the only voter, etcd has acknowledged writes that may depend on how the file differs from the store.
    var hasMisledClients = false
    /// It has a checksum, and that is right.
    var isVerified = false
    /// The size of its records.
    var bytes: Int64 = 0
    /// Why it cannot be read.
    var damage: String?
    /// Why this release must not continue it.
    var refusal: String?
    /// The learners to which a takeover would give a vote.
    var mislisted: Set<MemberID> = []

    var isExport: Bool { origin == .export || origin == .unrecordedExport }
  }

  var store: Store?
  /// Read from the store's last entry on, if it reaches back that far.
  var wal: WAL?
  /// Why a WAL that exists cannot be read.
  var walError: WALError?
  /// The last entry in `member/wal`. Only examined before a takeover, if `--wal-dir` is given.
  var defaultWALEnd: LogIndex?
  var database: Database?
  /// The WAL as etcd reads it, if the database was read.
  var etcdWAL: WAL?
  /// Why the received snapshot that the store has yet to install cannot be used.
  var receivedDamage: String?

  /// Whether the member has kept the way back to etcd open.
  var isMaintained = false
  var hasDiverged = false
  var hasUnfinishedRestore = false
  /// The kept directories that say what they hold.
  var described: [String: DataCopy] = [:]
  /// Whether a rejoin would move more data than the store and the WAL.
  var hasUndescribedFiles = false
  var freeBytes = Int64.max
  /// What replacing the store would free.
  var storeBytes: Int64 = 0
}
