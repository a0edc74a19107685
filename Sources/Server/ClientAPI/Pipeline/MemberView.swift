import ApusActors
import ApusBase
import ApusObservability
import ApusScheduling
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
  let quotas: SharedQuotas
  // These are stored, because calling a getter of the settings copies all of them.
  let electionTimeout: Duration
  let timeline: RaftTimeline?
  let slowCalls: SlowCalls
  let slowRequest: Duration
  let slowApply: Duration
  /// Calls that are faster than this are never logged as slow.
  let slowCallMin: Duration
  private let servesAsLearner: Bool

  // Exclusivity checks are off, because every step of a call reads it. It is only ever assigned.
  @exclusivity(unchecked) private(set) var now: Instant
  /// The time at which a request that begins now times out.
  private(set) var deadline: Instant
  private(set) var raftStatus: RaftCore.Status
  private(set) var storeStatus: StoreStatus
  private var wasLearner: Bool
  /// 0 if there is none.
  private(set) var leader: MemberID = 0
  /// What a linearizable read waits for until it is confirmed.
  @exclusivity(unchecked) private(set) var confirmationStep = CallStep.election
  /// When this member became leader, if it is.
  private var electedAt: Instant?
  var links = LinkTimes()
  /// False while a member may run etcd, which neither follows the rules of ``AcquireMachine`` nor
  /// enforces quotas.
  var allMembersRunApus = true

  var ids: RequestIDGenerator

  /// Whether an actor's inbox is so full that all new calls are refused.
  private(set) var isBacklogged = false
  /// What the store can take: the rest of its quota, and nothing while it cannot keep up.
  private(set) var writableBytes = Int.max
  /// Whether the store had not reached the commit index of one sample by the time of the next.
  private var isStoreBehind = false
  private var commitSample = (nextAt: Instant.zero, index: LogIndex(0))
  private var lastClient: ClientIdentity?
  private var contestedUntil = Instant.zero

  init(
    settings: ServerSettings, host: any ServerHost, metrics: MemberMetrics, log: EtcdLogger,
    ids: RequestIDGenerator
  ) {
    self.settings = settings
    self.host = host
    self.metrics = metrics
    self.log = log
    quotas = host.quotas
    electionTimeout = settings.electionTimeout
    (timeline, slowCalls) = (settings.timeline, settings.slowCalls)
    (slowRequest, slowApply) = (settings.slowRequest, settings.slowApply)
    slowCallMin = min(settings.slowRequest, settings.slowApply)
    servesAsLearner = settings.servesAsLearner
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

  /// Whether this member refuses most calls, as etcd's learners do.
  var isRefusingLearner: Bool { !servesAsLearner && isLearner }

  /// Whether a commit of the store has been waiting for its disk for longer than a request may take.
  var isStoreStalled: Bool {
    settings.tickInterval * storeStatus.commitWaitTicks >= settings.requestTimeout
  }

  /// Whether Raft applies and confirms nothing more until this member's WAL has caught up.
  var isHeldByWAL: Bool { raftStatus.reserve != .available }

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
    isBacklogged =
      host.store.isBacklogged || host.streamer.isBacklogged || storeStatus.isBackendBacklogged
    if now >= commitSample.nextAt {
      isStoreBehind = storeStatus.applied < commitSample.index
      commitSample = (now + Limits.applyLagPatience, raftStatus.commit)
    }
    // Under the alarm nothing is stored, and deletions should not be slowed down.
    let spaceLeft = isUnderSpaceAlarm ? .max : Int(storeStatus.space.leftBytes ?? .max)
    writableBytes = isApplyLagging || storeStatus.isWriteBufferFull ? 0 : max(1, spaceLeft)
  }

  /// Why writes wait for the window.
  var windowStep: CallStep {
    storeStatus.isWriteBufferFull ? .storeDisk : isApplyLagging ? .apply : .window
  }

  /// etcd looks only at the current distance between commit and apply. Here one batch of ten
  /// thousand clients exceeds that distance for milliseconds, so only a lag that lasts counts.
  var isApplyLagging: Bool {
    isStoreBehind && raftStatus.commit > storeStatus.applied + Limits.applyLagEntriesMax
  }

  var hasSeveralClients: Bool { now < contestedUntil }

  /// Notes a request that the writes of other clients would delay.
  func noteRequest(of client: ClientIdentity) {
    guard client != lastClient else { return }
    if lastClient != nil { contestedUntil = now + Limits.clientActivity }
    lastClient = client
  }

  /// - Returns: whether another member leads than before, or none.
  func leaderChanged(to leader: MemberID) -> Bool {
    guard leader != self.leader else { return false }
    self.leader = leader
    confirmationStep = leader == 0 ? .election : isLeader ? .quorum : .leader
    electedAt = isLeader ? now : nil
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
