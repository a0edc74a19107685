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
    public var bufferBytes: Int
    /// How often a member that does not lead checks that its entries are being archived.
    public var surveyInterval: Duration
    /// The last index that `--force-new-cluster` kept at this start, or 0.
    public var forcedAt: LogIndex = 0
    /// The default is the number of names in one page of an S3 listing.
    public var segmentsPerFolder = 1000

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

  /// Each action but `report` is answered by one ``Input``, however long that takes.
  public enum Action: Sendable {
    case survey(from: HistoryID?)
    /// Make a linearizable read. All entries that the member applied before its result must be
    /// passed in before the answer.
    case confirm
    case writeSegment(Segment)
    /// Open a view of the store. It can be closed unless `writeSnapshot` follows the answer at once.
    case pin
    case writeSnapshot(SnapshotName)
    case hash
    case prune(Retention, upTo: HistoryID)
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
    case segmentWritten(Bool)
    /// The last entry that the view contains.
    case pinned(LogIndex?)
    case snapshotWritten(Bool)
    case hashed(KeyValueHash?)
    case pruned(isComplete: Bool?)
    /// The member is shutting down.
    case stop
  }

  /// What the operator should find in the server log.
  public enum Event: Equatable, Sendable {
    case historyBegun(HistoryID)
    case historyFound(HistoryID)
    /// Its files are gone, or another cluster has continued it.
    case historyLost(HistoryID)
    case gap(missing: ClosedRange<LogIndex>)
    case snapshotWritten(SnapshotName)
  }

  public struct Status: Equatable, Sendable {
    public var isWriter: Bool
    /// Whether a snapshot leads to the end of the archive.
    public var isRestorable: Bool
    /// The age of the oldest entry that is not known to be archived.
    public var lag: Duration
    public var end: LogPosition?
    public var snapshot: LogPosition?
    public var bufferedBytes: Int
  }
}
