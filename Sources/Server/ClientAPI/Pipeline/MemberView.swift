import ApusActors
import ApusBase
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// The member as one client server sees it. The time and the status are cached, which saves reading
/// a clock and taking locks for each call of a batch.
final class MemberView {
  let settings: ServerSettings
  let host: any ServerHost
  let metrics: MemberMetrics
  let log: EtcdLogger
  private let admission: AdmissionController

  private(set) var now: Instant
  /// The time at which a request that begins now times out.
  private(set) var deadline: Instant
  private(set) var raftStatus: RaftCore.Status
  private(set) var storeStatus: StoreStatus
  private var wasLearner: Bool
  /// 0 if there is none.
  private(set) var leader: MemberID = 0
  /// When this member became leader, if it is.
  private var electedAt: Instant?
  var links = LinkTimes()
  /// False unless every member is known to follow the rules of ``AcquireMachine``.
  var allMembersStampLocks = true
  /// Both came with release 0.3.0.
  var allMembersKnowLeaseLimits: Bool { allMembersStampLocks }

  var ids: RequestIDGenerator

  init(
    settings: ServerSettings, host: any ServerHost, metrics: MemberMetrics, log: EtcdLogger,
    admission: AdmissionController, ids: RequestIDGenerator
  ) {
    self.settings = settings
    self.host = host
    self.metrics = metrics
    self.log = log
    self.admission = admission
    self.ids = ids
    now = host.now
    deadline = now + settings.requestTimeout
    raftStatus = host.raftStatus
    storeStatus = host.storeStatus
    wasLearner = storeStatus.membership.isLearner(settings.member)
  }

  var isLeader: Bool { leader == settings.member }

  /// A learner refreshes its status on each check, because this server is not notified of a
  /// promotion that its clients may already know of.
  var isLearner: Bool {
    if wasLearner { refreshStatus() }
    return wasLearner
  }

  /// Whether a commit of the store has been waiting for its disk for longer than a request may take.
  var isStoreStalled: Bool {
    settings.tickInterval * storeStatus.commitWaitTicks >= settings.requestTimeout
  }

  var isUnderSpaceAlarm: Bool {
    !storeStatus.alarms.isEmpty && storeStatus.alarms.contains { $0.kind == .nospace }
  }

  func refreshTime() {
    now = host.now
    deadline = now + settings.requestTimeout
  }

  func refreshStatus() {
    raftStatus = host.raftStatus
    storeStatus = host.storeStatus
    wasLearner = storeStatus.membership.isLearner(settings.member)
    admission.observe(
      commit: raftStatus.commit, applied: storeStatus.applied,
      isStoreFull: storeStatus.isWriteBufferFull,
      isBacklogged: host.store.isBacklogged || host.streamer.isBacklogged
        || storeStatus.isBackendBacklogged)
    // Under the alarm nothing is stored, and deletions should not be slowed down.
    admission.spaceLeft = isUnderSpaceAlarm ? .max : Int(storeStatus.space.leftBytes ?? .max)
  }

  /// - Returns: whether another member leads than before, or none.
  func leaderChanged(to leader: MemberID) -> Bool {
    guard leader != self.leader else { return false }
    self.leader = leader
    electedAt = isLeader ? now : nil
    admission.leaderChanged()
    return true
  }

  func header() -> Etcdserverpb_ResponseHeader {
    .with {
      $0.clusterID = settings.cluster
      $0.memberID = settings.member
      $0.revision = storeStatus.revision
      $0.raftTerm = storeStatus.appliedTerm
    }
  }

  func encoder(term: Term) -> ResponseEncoder {
    ResponseEncoder(clusterID: settings.cluster, memberID: settings.member, raftTerm: term)
  }

  var timeoutCause: TimeoutCause {
    TimeoutCause(
      member: settings.member, leader: leader,
      voters: storeStatus.membership.members.filter { !$0.isLearner }.map(\.id), links: links,
      electedAt: electedAt, electionTimeout: settings.electionTimeout)
  }
}
