public import ApusBase
import ApusCompatibility
public import RaftActor
public import StoreActor

/// The state of a running member's Raft and store at one moment.
public struct Observation: Sendable {
  /// What the leader knows about a member.
  struct Progress: Sendable {
    var match: LogIndex
    /// Whether it has responded since the leader's last quorum check.
    var isActive: Bool
    var isReplicating = false
    /// How long it has recently needed to acknowledge entries.
    var lagTicks = 0
    var hasCaughtUp = true
  }

  var id: MemberID
  public var view: ClusterView
  /// 0 if no leader is known.
  var leader: MemberID = 0
  var term: Term = 0
  var commit: LogIndex = 0
  /// The last entry that `view` includes.
  var applied: LogIndex = 0
  /// Whether `view` includes every membership change in the Raft log, and no leadership transfer is
  /// in progress.
  var isSettled = false
  /// Whether the log shows that a member may run etcd, even one that is down.
  var mayHaveEtcd = false
  /// Whether that etcd allows only one learner, whatever its flags are.
  var isLearnerLimitFixed = false
  /// See ``LeaderFitness``.
  public var canLead = true
  var hasSpace = true
  /// Whether it has damage that it cannot mend while it serves.
  var needsRepair = false
  var isStoreStalled = false
  var reserve = RaftCore.Reserve.available
  /// Whether an operator has made this member the leader.
  var isChosen = false
  /// 0 unless a leadership transfer is in progress.
  var transferee: MemberID = 0
  var delays: Delays = [:]
  /// Why this member is much slower than the others, if it is.
  var slowness: DelayCause?
  /// On the leader: its own ``Candidate/leadingDelay``, and its round trips, in milliseconds.
  var leadingDelay = 0
  var roundTrips: [MemberID: Int] = [:]
  /// Empty unless this member leads.
  var progress: [MemberID: Progress] = [:]

  var isLeader: Bool { leader == id }
  var quorum: Int { view.voters.count / 2 + 1 }
}

extension Observation {
  /// - Parameter applied: the last entry that `membership` includes.
  public init(
    _ raft: RaftCore.Status, cluster: ClusterID, _ membership: Membership,
    applied: (index: LogIndex, term: Term)
  ) {
    self.init(
      id: raft.id, view: ClusterView(cluster: cluster, membership), leader: raft.leader,
      term: raft.term, commit: raft.commit, applied: applied.index)
    isLearnerLimitFixed = membership.versions.learnerLimit(flag: .max) == 1
    mayHaveEtcd = membership.versions.oldestEtcd != nil
    guard raft.role == .leader else { return }
    isSettled =
      applied.term == raft.term && raft.pendingConfIndex <= min(applied.index, raft.applied)
      && raft.transferee == 0
    (reserve, isChosen, transferee) = (raft.reserve, raft.isChosen, raft.transferee)
    for peer in raft.peers {
      progress[peer.id] = Progress(
        match: peer.match, isActive: peer.recentActive, isReplicating: peer.state == .replicate,
        lagTicks: peer.lagTicks, hasCaughtUp: raft.hasCaughtUp(peer.id))
      if peer.match > 0, let slot = view.members.firstIndex(where: { $0.id == peer.id }) {
        view.members[slot].hasRun = true
      }
    }
  }
}
