import ApusBase
import RaftActor

/// What a data directory contains, as far as the ``Verdict`` depends on it.
struct DirectoryFacts: Sendable {
  /// Apus's own store.
  struct Store: Sendable {
    /// The last entry applied. Zero for a blank store.
    var index: LogIndex = 0
    var term: Term = 0
    /// Nil until a release that ties stores has committed to it.
    var tie: WALTie?
    /// The current and the removed members.
    var members: Set<MemberID> = []
  }

  /// The WAL, read from the store's last entry on if it reaches back that far.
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

    var lastIndex: LogIndex { base.index + LogIndex(terms.count) }
  }

  /// etcd's store, `member/snap/db`.
  struct Etcd: Sendable {
    /// The last entry applied. Nil if the file cannot be read.
    var index: LogIndex?
    var hasKeys = true
    /// There is a `.snap` file for `index` in the founding term, as a restore writes it.
    var hasFoundingSnapshot = false
    /// Apus's store continues this store's history. Only examined if that store has no tie.
    var precedesStore = false
    /// Apus's store was imported from a restored database, and has no data that this file lacks.
    var containsStore = false
    /// Apus wrote the file for etcd, which has used it since.
    var continuesExport = false
  }

  var store: Store?
  var wal: WAL?
  /// Why a WAL that exists cannot be read.
  var walError: WALError?
  /// The last entry in `member/wal`. Only examined before a takeover, if `--wal-dir` is given.
  var defaultWALEnd: LogIndex?
  var etcd: Etcd?
  var hasUnfinishedRestore = false
}
