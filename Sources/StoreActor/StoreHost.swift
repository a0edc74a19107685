public import ApusBase
public import ApusStorage
import EtcdAPI
public import RaftActor

/// Receives the results of a ``KVStore`` on behalf of the rest of the member.
///
/// Called on the STORE thread, at most a few times per batch unless stated otherwise.
public protocol StoreHost: AnyObject, Sendable {
  /// Answers, by the ids of their requests.
  func reply(_ replies: StoreReplies)
  /// Encoded watch responses of one stream, in order.
  /// The ``PreviousValueReader`` calls this too, on its own thread.
  func deliver(_ deliveries: [WatchDelivery])
  /// Sends part of a large response. The store continues after ``StoreInput/continueRead(id:)``.
  func send(_ answer: AnswerPieces)
  /// The request's writes are applied, but its response waits for ``StoreInput/claimRead``.
  func deferred(_ id: UInt64)

  func applied(_ index: LogIndex)
  /// One batch has been applied and has led to `revision`. Its first entry was begun at `began`.
  func applied(_ entries: [Entry], revision: Int64, began: Instant)
  func configurationApplied(_ change: ConfChange, _ index: LogIndex)
  /// LMDB has committed all entries up to `index`.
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
  /// The published status has other members, users, roles or alarms than before.
  func statusChanged()
  func compactionFinished(_ compaction: FinishedCompaction)
  /// Asks for ``StoreInput/compactionPauseEnded`` after this time.
  func pauseCompaction(for time: Duration)

  func measured(_ measure: StoreMeasure)
  /// How long applying one request took, and whether it had its effect. Called for each.
  func applyTook(_ kind: InternalRequestEnvelope.Kind, _ succeeded: Bool, _ took: Duration)
  /// Reports the latency of a range that was served in one step.
  func rangeTook(_ succeeded: Bool, _ took: Duration)
  /// Makes the member exit after a fatal error.
  func failed(_ reason: String) -> Never
}
