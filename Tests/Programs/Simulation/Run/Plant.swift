/// Known bugs of Raft and etcd, put at the edges of the simulation one at a time, to see that the
/// checks find them. The code under test stays as it is.
public enum Plant: String, CaseIterable, Sendable {
  /// A member forgets its vote when it restarts.
  case voteTwice
  /// Promises leave before the sync that they speak for.
  case acknowledgeBeforeSync
  /// Followers are told of a commit as soon as a quorum has the entry, whatever its term.
  case commitOfOlderTerm
  /// Confirmations of an old read round count for the newest (etcd #20418).
  case readIDReuse
  /// The stored applied index is ahead of the stored data (etcd #13766).
  case appliedIndexApart
  /// Truncating the log loses the hard state.
  case hardStateLostOnTruncation
  /// The leader counts a learner's acknowledgements.
  case learnerCounted
  /// The leader counts a learner in the quorum of a read.
  case learnerConfirmsRead
  /// A follower commits entries behind the last one that an append has checked.
  case commitBeyondAppend
  /// A second membership change is accepted while the first waits.
  case twoChangesInFlight
  /// Watchers go on behind a received snapshot without what it skipped.
  case watchGapAfterSnapshot
  /// A new leader counts leases down from the past.
  case earlyLeaseExpiry
  /// Compaction drops the tombstone at its own revision (etcd #19179).
  case tombstoneAtCompaction
  /// A torn tail is cut off one entry too early.
  case tornTailCutTooFar
  /// A failed sync counts as done.
  case syncErrorIgnored
  /// A leader serves reads without asking the others.
  case readWithoutQuorum
  /// The revision is taken from the newest key at start (etcd #17780).
  case revisionFromKeys
  /// Progress is reported ahead of events that wait (etcd #15220).
  case progressTooEarly

  // Of the services that clients talk to.
  /// A linearizable read does not wait until the member has applied what was committed.
  case readBeforeApplied
  /// Two clients get each other's answers.
  case answersMixedUp
  /// A write that found no leader is acknowledged.
  case droppedWriteAcknowledged
  /// Writes that were not answered are proposed once more when the leader changes.
  case writeRetried
  /// Events that waited for a slow client are lost.
  case watchForgetsWhatWaited
  /// A follower says that a lease is renewed without asking the leader.
  case renewalWithoutLeader
  /// Responses stay in memory after they were sent.
  case permitLeaked
  /// Writes that were lost with a hung leader fill the write window until they time out.
  case lostWritesKeepWindow
  /// The leader drops the entries that a follower will need after the snapshot that it is receiving.
  case logDroppedDuringSnapshot
  /// Each watcher that resumes scans the history by itself.
  case watchersScanAlone
  /// The store does not hear that a read was given up, and keeps its memory.
  case abandonedReadKept
  /// Admission control ignores deadlines, so every write waits until its client has gone.
  case deadlinesIgnored
  /// The write window keeps the size that suited the disks while they were fast.
  case windowNeverAges
  /// A write that is proposed again can also be appended from its first message.
  case proposalOutlivesTerm
  /// A new leader does not allow for the renewals that its deposed predecessor still answers.
  case leasesNotExtended
  /// The writes that waited for a leader are sent before the older ones that were lost.
  case lostWritesSentLast
  /// A write is sent although its call was cancelled.
  case cancelledWriteSent
  /// A cancelled Lock call deletes its key even if another call has taken it over, as in etcd.
  case cleanUpIgnoresOwner
  /// The clean-up of a Lock call is given up if it does not reach a leader at once.
  case cleanUpNotRepeated
  /// The store writes entries that only other members have synced.
  case storeAheadOfWAL
  /// A member applies only the entries that it has synced itself, as etcd does.
  case applyWaitsForOwnDisk
  /// Every handover gives all leases their whole TTL again.
  case handoverRenewsLeases
  /// A membership change that has had to wait for another is not checked again.
  case changeCheckedOnce
  /// A membership change is proposed although its caller has left.
  case abandonedChangeSent
  /// A serving learner that is cut off goes on naming its leader, as etcd's learners do.
  case learnerKeepsLeader

  // Of continuous backup.
  /// A snapshot is read later than the position in its name (gardener/etcd-backup-restore #1044).
  case snapshotAheadOfItsName
  /// Entries that a member applies after a restart count as committed at that moment.
  case lateEntriesKeepTheirTime
  /// A member forgets at a restart what its target has held.
  case lostBackupIsForgotten

  // Of automatic membership.
  /// A member without data founds a cluster if nobody responds (Bitnami's start script).
  case foundingOnSilence
  /// A member that has lost its data returns under its old ID, which Kafka's KIP-853 prevents.
  case emptiedMemberKeepsID
  /// A member that an operator has removed adds itself again (apache/kafka #20859).
  case removedMemberReturns
  /// Silent voters are removed one by one, until a minority serves (hashicorp/consul #5922).
  case silentMemberRemoved
  /// A successor is added while the dead member still counts (hashicorp/vault #18004).
  case deadMemberKept
  /// Learners that are meant to stay learners are promoted (etcd #15107).
  case everyLearnerPromoted
  /// A member that differs from the majority takes its store, whatever it has committed itself.
  case outvotedMemberRepaired
  /// A member gives up its data because one peer says that it was removed.
  case removedOnOnesWord
  /// A member that has once missed its WAL never looks for it again.
  case lateMountRemembered
  /// A member takes every peer with its cluster ID for one of its own history.
  case strangerObeyed
  /// A member publishes itself only when every peer has answered or refused its question.
  case silentPeerAwaited

  // Of leadership.
  /// A candidate waits for votes no longer than its first timeout, however slow the disks are.
  case lateVotesDiscarded
  /// A leader does not know that an operator has chosen it.
  case operatorChoiceForgotten

  /// Where the plant grows.
  public var layer: Layer {
    switch self {
    case .readBeforeApplied, .answersMixedUp, .droppedWriteAcknowledged, .writeRetried,
      .watchForgetsWhatWaited, .renewalWithoutLeader, .permitLeaked, .lostWritesKeepWindow,
      .logDroppedDuringSnapshot, .watchersScanAlone, .abandonedReadKept, .deadlinesIgnored,
      .windowNeverAges, .proposalOutlivesTerm, .leasesNotExtended, .lostWritesSentLast,
      .cancelledWriteSent, .cleanUpIgnoresOwner, .cleanUpNotRepeated, .storeAheadOfWAL,
      .applyWaitsForOwnDisk, .handoverRenewsLeases, .changeCheckedOnce, .abandonedChangeSent,
      .learnerKeepsLeader:
      .member
    case .snapshotAheadOfItsName, .lateEntriesKeepTheirTime, .lostBackupIsForgotten: .backup
    case .foundingOnSilence, .emptiedMemberKeepsID, .removedMemberReturns, .silentMemberRemoved,
      .deadMemberKept, .everyLearnerPromoted, .outvotedMemberRepaired, .removedOnOnesWord,
      .lateMountRemembered, .strangerObeyed, .lateVotesDiscarded, .operatorChoiceForgotten,
      .silentPeerAwaited:
      .autopilot
    default: .core
    }
  }
}
