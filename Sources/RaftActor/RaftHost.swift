public import ApusBase

/// Carries out the effects of a ``RaftNode`` on behalf of the rest of the member.
///
/// Called on the loop, with work in batches.
public protocol RaftHost: AnyObject, Sendable {
  /// Appends to the log. ``RaftInput/persisted(_:)`` tells when it is durable.
  func persist(_ batch: LogBatch)
  func send(_ messages: [Message])
  /// Committed entries, in order. ``RaftInput/applied(_:)`` tells how far the store is.
  ///
  /// - Parameter synced: the last entry whose effects the store may write, because the WAL has it. If
  ///   only that has changed, there are no entries.
  func apply(_ entries: [Entry], synced: LogIndex)
  func confirmReads(_ reads: [RaftCore.ReadState])
  func softStateChanged(_ state: RaftCore.SoftState)
  /// Called before the messages that result from these steps are sent.
  func noted(_ notes: [ElectionNote])
  /// These proposals were dropped, and no other result will be reported for them.
  func proposalsDropped(_ ids: [UInt64], _ reason: RaftCore.DropReason)
  /// These proposals were lost or could not be sent, and will never be committed. Their server has
  /// to send ``RaftInput/resumeProposals(id:)`` before it proposes anything again.
  func proposalsReturned(_ ids: [UInt64])
  /// A leader can be reached, and all proposals that were lost with an earlier one are returned.
  func proposalsResumed(id: UInt64)
  /// A member has fallen behind the entries in memory. Answered by
  /// ``RaftInput/entriesRead(_:for:)``.
  func readEntries(_ request: EntryRequest)
  /// A member has fallen behind the WAL. Answered by ``RaftInput/snapshotMade(for:_:)``.
  func makeSnapshot(for member: MemberID)
  /// Answered by ``RaftInput/snapshotInstalled(_:)``.
  func installSnapshot(_ snapshot: Snapshot)
  /// Choose a successor for the leader, if there is one. Answered by ``RaftInput/handOverNow(to:)``.
  func replaceLeader()
  /// Propose what the next leader should know. Answered by ``RaftInput/handoverPrepared``.
  func prepareHandover()
  /// Send ``RaftInput/announcementDue`` in two milliseconds or so.
  func announceLater()
  /// The member must exit immediately, without sending another acknowledgement or vote.
  func fail(_ failure: RaftFailure) -> Never
}

/// The file that accompanies a snapshot message, generated as it is read. While it exists, the
/// store cannot reuse freed space.
public protocol SnapshotBody: Sendable {
  /// The next piece, which may be empty; nil at the end, after which the same bytes begin again.
  /// Blocks for the disk.
  func next() throws -> Bytes?
}
