public import ApusBase
public import ApusCompatibility
public import ApusScheduling
public import ApusStorage
public import ApusUsage
public import EtcdAPI
public import RaftActor

/// A read, or a question about leases, that waits under `id`.
public struct StoreRead: Sendable {
  public enum Kind: Sendable {
    /// See ``KeyRead``.
    case key(ShortKey)
    /// With `takesPieces` a long answer comes as ``AnswerPieces``. Indirect, as a read is copied several times on its way.
    indirect case range(RangeOperation, takesPieces: Bool = false)
    /// Only ranges in both branches.
    indirect case txn(Txn)
    /// A range answered with ``AnswerPieces``, each of which is a whole message.
    indirect case rangeStream(RangeOperation)
    /// At a compaction's revision this returns that compaction's hash, unless `isComputed` requests
    /// a fresh one.
    case hashKV(revision: Int64, isComputed: Bool = false)
    case leases
    case leaseTimeToLive(LeaseID, keys: Bool)
    case leaseKeepAlive(LeaseID)
    /// Checks whether the caller may renew a lease or list its keys. The leader cannot, because a
    /// forwarded request does not identify its caller.
    case leaseAccess(LeaseID, AuthState.Access)
    /// Answered with a `UsageMessage`.
    indirect case usage(UsageRequest)
    /// The lengths of these keys' values, as ``ValueSizes``.
    case valueSizes([Bytes])
    /// The same for the keys of a write, if the caller may make it by the newest rules.
    indirect case valueSizesIfPermitted(Txn)
    /// Reads nothing, and only waits until the index is applied.
    case nothing
  }

  public var id: UInt64
  public var kind: Kind
  /// The user whose permissions apply. Nil for the member's own reads, which are not checked.
  public var caller: AuthCaller?
  /// See ``ClientIdentity/connection(_:)``; 0 = none.
  public var connection: UInt64
  /// The responses that its connection holds. Nil for the member's own reads, which never wait.
  public var account: Budget?

  /// The client in whose fair queue the read is scheduled.
  var reader: ClientIdentity? {
    connection == 0 && caller?.isAnonymous ?? true ? nil : ClientIdentity(caller, connection)
  }

  /// Whether it is answered in microseconds whatever the store holds.
  public var isBrief: Bool {
    switch kind {
    case .key: true
    case .range(let request, _): request.rangeEnd.isEmpty
    default: false
    }
  }

  public init(id: UInt64, kind: Kind, caller: AuthCaller? = nil, connection: UInt64 = 0) {
    self.id = id
    self.kind = kind
    self.caller = caller
    self.connection = connection
  }
}

/// The next bytes of a response that is streamed as it is produced. No ``StoreReply`` follows.
public struct AnswerPieces: Sendable {
  public let id: UInt64
  /// The length of the whole response. Set only with the first pieces.
  public var announces: Int?
  public let pieces: [Bytes]
  public var isLast = false
  /// Accounts for the pieces until their connection has them.
  var permit: SharedPermit?
}

/// Who creates a watcher.
public enum WatchCaller: Sendable {
  /// The member itself.
  case member
  case client(AuthCaller)
  /// Why the caller's identity could not be established.
  case refused(EtcdError)

  var client: AuthCaller? { if case .client(let caller) = self { caller } else { nil } }
}

/// A request of a watch stream. Stream ids are the client server's, unique while the process runs.
public enum WatchCommand: Sendable {
  case open(UInt64, clientAddress: String = "")
  case close(UInt64)
  case create(UInt64, WatchCreate, WatchCaller = .member)
  case cancel(UInt64, watchID: Int64)
  case progress(UInt64)
  /// Returns a ``WatchDelivery/receipt``.
  case sent(UInt64, receipt: Int)
}

/// What reaches the store's actor.
public enum StoreInput: Sendable {
  /// Committed entries, in order, and the last committed entry that this member's WAL has synced.
  case apply([Entry], synced: LogIndex)
  /// Reads to be answered once everything up to `atLeast` is applied.
  case read([StoreRead], atLeast: LogIndex)
  case watch([WatchCommand])
  /// Time passes: one heartbeat interval.
  case tick
  case role(RaftCore.SoftState)
  /// This leader is about to hand over. The closure is called after the store's last proposal.
  case prepareHandover(done: @Sendable () -> Void)
  case backend(BackendReport)
  case fetched(ReaderReport)
  /// See ``ReaderSettings/awaitsReadAhead``.
  case filesReadAhead
  /// The ``PreviousValueReader`` could not read this event's value.
  case checkPreviousValue(WatchEvent)
  /// A member fell behind the log and needs the whole store.
  case makeSnapshot(for: MemberID)
  /// A client wants the whole store as a snapshot file.
  case exportSnapshot(id: UInt64)
  /// The same for the continuous backup. That snapshot keeps the cluster's version, because the
  /// version decides how the entries after it are applied.
  case exportForBackup
  /// The same for `member/snap/db`. The result is nil if the store cannot be pinned just now.
  /// `receiver` is called again whenever a compaction is about to remove records that it has not seen.
  case exportForEtcd(receiver: @Sendable (PinnedStore?) -> Void)
  case defragment(id: UInt64)
  case hash(id: UInt64)
  /// The store that the leader sent lies in a file and shall take the place of ours.
  case install(Snapshot, path: String)
  /// Goes on with work that is done in slices.
  case work
  /// The time asked for by ``StoreHost/pauseCompaction(for:)`` is over.
  case compactionPauseEnded
  /// The client of a streamed or paced range has taken most of what was sent.
  case continueRead(id: UInt64)
  /// Answers ``StoreHost/deferred(_:)`` with the ``StoreRead/account`` of the waiting client.
  case claimRead(id: UInt64, account: Budget?)
  /// Nobody waits for this read any more.
  case endRead(id: UInt64)
  /// Writes everything applied to the file; for an orderly end.
  case flush
}

/// What the rest of the member may know of the store at any moment.
public struct StoreStatus: Sendable {
  public var applied: LogIndex
  public var appliedTerm: Term
  /// The bytes of all entries that this process has applied, each at least one operation's cost.
  public var appliedCost = 0
  public var revision: Int64
  public var compactRevision: Int64
  /// Allocated and used bytes of the file, with what waits to be written.
  public var sizeBytes: Int64
  public var sizeInUseBytes: Int64
  public var space: StoreSpace
  public var alarms: [AlarmSet.Alarm]
  public var membership: Membership
  /// See ``VersionState/oldestRules``.
  public var rules: Behaviour
  public var auth: AuthState
  public var leaseCount: Int
  public var leaseOwners = LeaseOwners()
  public var keyCount: Int
  /// Open views of the file.
  public var readViews: Int
  public var watch: WatchStatistics
  /// The hashes of the most recent compactions, oldest first.
  public var compactionHashes: [KeyValueHash]
  /// Of the applied entries that are durable here. Others rely on it when they give up their data.
  public var lineage = Lineage()
  /// Nil unless damaged values were found, and are still in the store.
  public var valueDamage: ValueDamage?
  /// The latest entry that other members may have applied differently.
  public var dispute: Dispute?
  /// Whether so many requests wait for the backend writer that new calls must be refused.
  public var isBackendBacklogged = false
  /// Whether so many changes wait for the store's disk that further writes must wait.
  public var isWriteBufferFull = false
  /// For how many ticks the oldest unfinished commit has been running.
  public var commitWaitTicks = 0
  /// Whether the last commit has failed because the disk or the map is full.
  public var lacksDiskSpace = false
}

/// Facts for the metrics.
public enum StoreMeasure: Sendable {
  case commit(took: Duration)
  case applied(ApplyCounts)
  /// Applying an entry took longer than the warning threshold.
  case slowApply(took: Duration, request: String, failure: EtcdError?)
  case expired(leases: Int)
  indirect case access(AccessChange)
  indirect case watchPause(WatchPause)
  indirect case leaseEnded(LeaseEnd)
  /// One slice of a compaction.
  case compactionStep(took: Duration)
  case defragmentationBegan
  /// An automatic defragmentation is due, but its copy does not fit.
  case defragmentationLacksSpace(bytes: Int64)
  case defragmentationEnded(took: Duration, BackendError?)
  /// The time to hash the whole database (`hashed`), or the history up to a revision.
  case hashed(took: Duration)
  case hashedRevision(took: Duration)
  /// A follower's disk is full, and `waiting` bytes are buffered in memory.
  case diskFull(waiting: Int)
  case learnerExceedsQuota(usedBytes: Int64, quotaBytes: Int64)
  /// The store starts an automatic defragmentation.
  case givesBackSpace(freeBytes: Int64, sizeBytes: Int64)
}

/// An applied revocation of a lease, which a client or an expiry has caused.
public struct LeaseEnd: Sendable {
  public let lease: LeaseID
  /// Shows who has proposed it.
  public let requestID: UInt64
  public let revision: Int64
  public let deletions: [Change]
}

/// A compaction that has removed everything it had to.
public struct FinishedCompaction: Sendable {
  public var revision: Int64
  /// The hash of the history before the compaction, if it was computed.
  public var hash: UInt32?
  /// Since it was accepted, or since this member's start.
  public var took: Duration
  /// Records removed.
  public var records: UInt64
  public var sizeBytes: Int64
  public var sizeInUseBytes: Int64
}
