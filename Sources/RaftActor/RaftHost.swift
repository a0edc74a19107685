public import ApusBase

/// The member around a ``RaftNode``, which sees to what Raft decides.
///
/// Called on the loop, each at most once per batch.
public protocol RaftHost: AnyObject, Sendable {
  /// Appends to the log. ``RaftInput/persisted(_:)`` tells when it is durable.
  func persist(_ batch: LogBatch)
  func send(_ messages: [Message])
  /// Committed entries, in order. ``RaftInput/applied(_:)`` tells how far the store is.
  func apply(_ entries: [Entry])
  func confirmReads(_ reads: [RaftCore.ReadState])
  func softStateChanged(_ state: RaftCore.SoftState)
  /// Nobody will hear of these again.
  func proposalsDropped(_ ids: [UInt64], _ reason: RaftCore.DropReason)
  /// These were handed to a leader, but can no longer be committed.
  func proposalsLost(_ proposals: [LostProposal])
  /// A member has fallen behind the entries in memory. Answered by
  /// ``RaftInput/entriesRead(_:for:)``.
  func readEntries(_ request: EntryRequest)
  /// A member has fallen behind the WAL. Answered by ``RaftInput/snapshotMade(for:_:)``.
  func makeSnapshot(for member: MemberID)
  /// Answered by ``RaftInput/snapshotInstalled(_:)``.
  func installSnapshot(_ snapshot: Snapshot)
  /// This leader's log stands still (``LogStall``).
  func givesWay(to successor: MemberID)
  /// Send ``RaftInput/announcementDue`` in two milliseconds or so.
  func announceLater()
  /// The member must end, at once and without a further promise.
  func fail(_ failure: RaftFailure) -> Never
}
