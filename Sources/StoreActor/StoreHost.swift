public import ApusBase
public import ApusStorage
import EtcdAPI
public import RaftActor

/// The member around a ``KVStore``, which hears what comes of its inputs.
///
/// Called on the STORE thread, at most a few times per batch if not said otherwise.
public protocol StoreHost: AnyObject, Sendable {
  /// Answers, by the ids of their requests.
  func reply(_ replies: StoreReplies)
  /// Encoded watch responses of one stream, in order.
  func deliver(_ deliveries: [StreamDelivery])
  /// One part of a streamed range; the last one is followed by a reply without message.
  func stream(_ id: UInt64, _ message: Bytes)
  /// The store goes on after ``StoreInput/continueRead(id:)``.
  func send(_ answer: AnswerPieces)
  /// What this request writes is applied, its answer takes as long as it takes.
  func deferred(_ id: UInt64)

  func applied(_ index: LogIndex)
  /// One batch has been applied and has led to `revision`. Its first entry was begun at `began`.
  func applied(_ entries: [Entry], revision: Int64, began: Instant)
  func configurationApplied(_ change: ConfChange, _ index: LogIndex)
  /// The file holds everything up to this entry.
  func stored(_ index: LogIndex)
  /// The answer to ``StoreInput/makeSnapshot(for:)``; nil = there is none.
  func snapshotMade(_ member: MemberID, _ made: (snapshot: Snapshot, body: any SnapshotBody)?)
  func snapshotInstalled(_ index: LogIndex)
  /// What a client's snapshot is made of, or the backup's if `id` is ``KVStore/backupExport``.
  func exported(_ id: UInt64, _ result: Result<SnapshotSource, BackendError>)
  /// Requests that only the leader of this term may put into the log.
  func proposeAsLeader(
    _ term: Term, _ caller: AuthCaller, _ requests: [(InternalRequestEnvelope.Kind, Bytes)])

  /// This member's quota is exceeded: raise the alarm, unless it is raised already.
  func raiseNoSpace(_ alarmIsRaised: Bool)
  /// The disk has no room: raise the alarm, unless it is raised already.
  func diskFull(_ alarmIsRaised: Bool, _ reason: String)
  func membershipChanged(_ membership: Membership)
  func compactionFinished(_ compaction: FinishedCompaction)
  /// Asks for ``StoreInput/compactionPauseEnded`` after this time.
  func pauseCompaction(for time: Duration)

  func measured(_ measure: StoreMeasure)
  /// How long applying one request took, and whether it had its effect. Called for each.
  func applyTook(_ kind: InternalRequestEnvelope.Kind, _ succeeded: Bool, _ took: Duration)
  /// How long one range took that was answered at once.
  func rangeTook(_ succeeded: Bool, _ took: Duration)
  /// The member cannot go on.
  func failed(_ reason: String) -> Never
}
