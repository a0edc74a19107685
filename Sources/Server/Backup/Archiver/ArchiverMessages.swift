// What goes into an `Archiver`, and what comes out.

public import ApusBase
public import StoreActor

extension Archiver {
  public struct Settings: Sendable {
    public var member: MemberID
    public var cluster: ClusterID
    public var apply: ApplySettings
    /// Nil keeps all files.
    public var retention: Retention?
    public var snapshotInterval: Duration
    /// The longest time from applying an entry to archiving it.
    public var interval = Duration.seconds(1)
    public var bufferBytes: Int
    /// How often a member that does not lead checks that its entries are being archived.
    public var surveyInterval: Duration
    /// The last index that `--force-new-cluster` kept at this start, or 0.
    public var forcedAt: LogIndex = 0
    /// The default is the number of names in one page of an S3 listing.
    public var segmentsPerFolder = 1000
    /// Makes members list the target seldom, and followers rely on the leader's word. A folder is
    /// free to list, and the leader may have lost its mount, so there each member looks for itself.
    public var paysForRequests = true
    /// See ``BackupTarget/keyIDs``.
    public var keyIDs = [HistorySettings.noKey]

    public var shared: HistorySettings {
      HistorySettings(keyID: keyIDs[0], retention: retention?.window)
    }

    /// How much longer than by default an entry may wait.
    var extraDelay: Duration { interval - .seconds(1) }

    /// A minute, with default flags.
    var retryIntervalMax: Duration { surveyInterval * 12 }

    /// How often the writer looks for lost and foreign files: a minute, with default flags. It grows
    /// with the interval, because a listing costs as much as an upload.
    var routineInterval: Duration { min(retryIntervalMax + extraDelay * 30, idleInterval) }

    /// The same while nothing is written.
    var idleInterval: Duration { paysForRequests ? pauseMax : retryIntervalMax }

    /// 15 minutes, with default flags.
    var pauseMax: Duration { min(retryIntervalMax * 15, .seconds(3600)) }

    public init(
      member: MemberID, cluster: ClusterID, apply: ApplySettings, retention: Duration?,
      snapshotInterval: Duration, bufferBytes: Int, surveyInterval: Duration
    ) {
      self.member = member
      self.cluster = cluster
      self.apply = apply
      self.retention = retention.map { Retention(window: $0, snapshotInterval: snapshotInterval) }
      self.snapshotInterval = snapshotInterval
      self.bufferBytes = bufferBytes
      self.surveyInterval = surveyInterval
    }
  }

  /// Work that can fail for weeks without delaying a single entry.
  public enum Upkeep: String, CaseIterable, Sendable {
    case snapshot = "archive a snapshot"
    case prune = "delete expired files"
    case merge = "merge small files"
  }

  /// Each action but `report`, `remember`, `probe` and `askLeader` is answered by one ``Input``,
  /// however long that takes.
  public enum Action: Sendable {
    case survey(Survey)
    /// Make a linearizable read. All entries that the member applied before its result must be
    /// passed in before the answer.
    case confirm
    /// Like `confirm`, but answered only if it succeeds.
    case probe(began: Instant)
    case writeSettings(SettingsFile)
    /// The sample is written first.
    case writeSegment(Segment, ClockSample?)
    /// Open a view of the store. It can be closed unless `writeSnapshot` follows the answer at once.
    case pin
    case writeSnapshot(SnapshotWrite)
    case hash
    case prune(Retention, under: SettingsFile)
    case merge(LogMerge)
    case readBack(ReadBack)
    case audit(LossAudit)
    /// Store these points for the next start.
    case remember([ArchivedPoint])
    /// Request that member's ``Status/forFollowers``. It is answered only if it succeeds.
    case askLeader(MemberID)
    /// Request the ``Status/held`` of all other members.
    case askPeers
    case report(Event)
  }

  /// Nil and false stand for failures.
  public enum Input: Sendable {
    /// Entries that the store has applied, and that are therefore committed.
    case applied(AppliedBatch, at: Instant)
    /// The store has skipped to this entry by installing a snapshot.
    case installed(LogIndex)
    /// The new leader, or 0.
    case leader(MemberID)
    case surveyed([HistorySurvey]?)
    case confirmed(Bool)
    case probed(began: Instant)
    case settingsWritten(Bool)
    case segmentWritten(Bool)
    /// The last entry that the view contains.
    case pinned(LogIndex?)
    /// False only if the snapshot had expired.
    case snapshotWritten(isStored: Bool?)
    case hashed(KeyValueHash?)
    case pruned(isComplete: Bool?)
    case merged(next: LogIndex?)
    case readBack(ReadBack.Result?)
    case audited(LossAudit.Result?)
    case leaderReported(LeaderProgress)
    case peersAnswered([HeldEntries])
    case request(BackupRequest)
    /// The member is shutting down.
    case stop
  }

  /// What the operator should find in the server log.
  public enum Event: Equatable, Sendable {
    case historyBegun(HistoryID)
    case historyFound(HistoryID)
    /// Its files are gone, or another cluster has continued it.
    case historyLost(HistoryID)
    /// Another member holds entries that the archive and this member lack.
    case awaitingOthers
    case gap(missing: ClosedRange<LogIndex>)
    case snapshotWritten(SnapshotName)
    case damaged(String)
    case filesLost(ArchivedPoint)
    case settingsWritten(HistorySettings)
    case settingsDiffer(String)
    case settingsAgree
  }

  public struct Status: Equatable, Sendable {
    public var isWriter: Bool
    /// Whether it waits for another member to archive entries that it lacks.
    public var isWaiting: Bool
    /// Whether a snapshot leads to the end of the archive, and reading back has not failed.
    public var isRestorable: Bool
    /// The age of the oldest entry that is not known to be archived.
    public var lag: Duration
    public var end: LogPosition?
    public var snapshot: LogPosition?
    public var bufferedBytes: Int
    /// The history that is proved to be this cluster's.
    public var history: HistoryID?
    /// How this member's settings differ from the target's.
    public var conflict: String?
    /// The missing or damaged file that the writer has found.
    public var damage: String?
    public var hasReadBackFailed: Bool
    /// The time since this member last found the files intact.
    public var readBackAge: Duration?
    /// The last entry that a pass over all files has reached.
    public var checkedIndex: LogIndex
    /// The last archived entry that this member knows to be its own, or 0.
    public var provedIndex: LogIndex
    /// The points that the target has lost, unless the operator has accepted that.
    public var losses: [ArchivedPoint]
    public var failedUpkeep: [Upkeep]
    public var forFollowers: LeaderProgress?
    public var held: HeldEntries?
  }
}
