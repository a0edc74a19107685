import ApusActors
import ApusBase
import ApusConfiguration
import ApusHTTP
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

/// etcd's Cluster service: who belongs to the cluster, and changes of that.
final class ClusterService {
  let pipeline: RequestPipeline
  private var changes: MembershipChanges
  /// The promotions that wait for the leader's answer, by the ID of the question.
  var promotions: [UInt64: PromotionRequest] = [:]
  /// The steps of calls that wait for a leader, or for links to be old enough.
  var retries: [(call: Call, step: () throws -> Void)] = []

  init(_ pipeline: RequestPipeline) {
    self.pipeline = pipeline
    changes = MembershipChanges(lossTimeout: pipeline.member.settings.electionTimeout)
  }

  private var rules: ReconfigurationRules {
    ReconfigurationRules(
      isStrict: pipeline.member.settings.strictReconfigCheck,
      local: pipeline.member.settings.member,
      membership: pipeline.member.storeStatus.membership, links: pipeline.member.links,
      now: pipeline.member.now)
  }

  /// Runs `step` if the rules allow it. If they will once the present links are old enough, and the
  /// call's deadline leaves time for that and a commit, the call waits instead of failing.
  /// It then also waits for other changes, because two that pass together can cost the quorum.
  private func check(
    _ call: Call, _ rule: @escaping (ReconfigurationRules) throws -> Void, hasWaited: Bool = false,
    then step: @escaping () -> Void
  ) throws {
    if (try? rule(rules)) == nil {
      var later = rules
      later.now = min(
        call.startedAt + ReconfigurationRules.healthyAfter,
        (call.deadline ?? .never) - pipeline.member.settings.tickInterval * 5)
      try rule(later)
    } else if !hasWaited || changes.isEmpty && isLeaderReady {
      return step()
    }
    retries.append((call, { try self.check(call, rule, hasWaited: true, then: step) }))
  }

  // MARK: - Methods

  func list(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_MemberListRequest(copying: message)
    guard request.linearizable else { return reply(call) }
    pipeline.reads.catchUp(for: call) { self.reply(call) }
  }

  func add(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_MemberAddRequest(copying: message)
    let urls = try PeerURLList.checked(request.peerUrls)
    try pipeline.callers.requireRoot(call)
    let record = MemberRecord(
      id: Identity.memberID(peerURLs: urls, addedAt: WallClock.seconds), peerURLs: urls,
      isLearner: request.isLearner)
    let change = ConfChange(
      id: pipeline.member.ids.next(), kind: request.isLearner ? .addLearnerNode : .addNode,
      nodeID: record.id, context: MemberContext(record: record).encoded())
    try check(
      call, { try $0.checkAdd(isLearner: record.isLearner) },
      then: { self.submit(change, for: call, added: record) })
  }

  func remove(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let id = try Etcdserverpb_MemberRemoveRequest(copying: message).id
    try check(call, { try $0.checkRemove(id) }, then: { self.remove(id, for: call) })
  }

  private func remove(_ id: MemberID, for call: Call) {
    let change = ConfChange(
      id: pipeline.member.ids.next(), kind: .removeNode, nodeID: id,
      context: pipeline.member.settings.barsRemovedMembers ? Membership.barringContext : [])
    let hasOtherVoter = pipeline.member.raftStatus.peers.contains { $0.id != id && !$0.isLearner }
    guard id == pipeline.member.leader, hasOtherVoter else { return submit(change, for: call) }
    // A leader that leaves would take a whole election with it.
    pipeline.member.host.raft.send(.replaceLeader)
    submit(change, for: call, leaving: id)
  }

  func update(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let request = try Etcdserverpb_MemberUpdateRequest(copying: message)
    // etcd takes anything here, and its members stop for good when they apply what is no URL.
    _ = try PeerURLList.checked(request.peerUrls)
    let membership = pipeline.member.storeStatus.membership
    if membership[id: request.id]?.isLearner == true, membership.release < Release(3, 6) {
      throw EtcdError(
        .failedPrecondition,
        "apus: cannot change the peer URLs of a learner while the cluster has a member of etcd "
          + "3.5 or older, which would then treat it as a voter; promote the learner first, or "
          + "remove it and add it again")
    }
    let record = MemberRecord(id: request.id, peerURLs: request.peerUrls)
    submit(
      ConfChange(
        id: pipeline.member.ids.next(), kind: .updateNode, nodeID: request.id,
        context: MemberContext(record: record).encoded()),
      for: call)
  }

  func promote(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let id = try Etcdserverpb_MemberPromoteRequest(copying: message).id
    let end = pipeline.member.now + pipeline.member.settings.requestTimeout
    askLeader(PromotionRequest(call: call, member: id, giveUpAt: end))
  }

  /// The change that makes a voter of a learner, if that is ready: only a leader can know.
  func promotion(of id: MemberID) throws(EtcdError) -> ConfChange {
    do throws(EtcdError) {
      let peers = pipeline.member.raftStatus.peers
      guard let learner = peers.first(where: { $0.id == id }) else { throw .memberNotFound }
      let own = peers.first { $0.id == pipeline.member.settings.member }
      guard ReconfigurationRules.isInSync(learner: learner.match, leader: own?.match ?? 0) else {
        throw .learnerNotReady
      }
      try rules.checkPromote()
    } catch {
      pipeline.member.metrics.server.learnerPromoteFailures.series(error.message).increment()
      throw error
    }
    return ConfChange(
      id: pipeline.member.ids.next(), kind: .addNode, nodeID: id,
      context: MemberContext(record: MemberRecord(id: id, peerURLs: []), isPromote: true).encoded())
  }

  // MARK: - On the way to the log

  /// As in etcd only the caller's patience limits these calls.
  func submit(
    _ change: ConfChange, for call: Call, added: MemberRecord? = nil, leaving: MemberID = 0
  ) {
    call.observer = ChangeObserver(service: self, change: change.id)
    changes.add(
      change, leaving: leaving,
      patience: pipeline.member.now + pipeline.member.settings.electionTimeout * 2)
    pipeline.pending.expect(change.id, for: call, isLimited: false) { outcome in
      self.decided(change.id, outcome, call, added)
    }
    offerChanges()
  }

  /// Proposes a change for another member's client, which asks again if that cannot be now.
  func propose(_ change: ConfChange, then step: @escaping (StoreReply.Outcome) -> Void)
    throws(EtcdError)
  {
    guard isLeaderReady, !changes.isUnderWay(now: pipeline.member.now) else { throw .timeout }
    changes.propose(change.id, now: pipeline.member.now)
    pipeline.pending.expect(change.id) { outcome in
      self.changes.finish(change.id)
      step(outcome)
    }
    pipeline.member.host.raft.send(.changeConfiguration(id: change.id, payload: change.encoded()))
  }

  /// Proposes what waits for a leader, if there is one now.
  private func offerChanges() {
    guard !changes.isEmpty, isLeaderReady,
      let change = changes.next(leader: pipeline.member.leader, now: pipeline.member.now)
    else { return }
    pipeline.member.host.raft.send(.changeConfiguration(id: change.id, payload: change.encoded()))
  }

  /// Whether the leader would take a change. At the beginning of its term it cannot tell whether another one is in
  /// its log.
  private var isLeaderReady: Bool {
    let (member, raft) = (pipeline.member, pipeline.member.raftStatus)
    return member.leader != 0 && member.storeStatus.appliedTerm == raft.term
      && (!member.isLeader || raft.pendingConfIndex <= raft.applied)
  }

  /// Raft has not taken a proposal. False if it is none of this service, or was refused for good.
  func dropped(_ id: UInt64, _ reason: RaftCore.DropReason) -> Bool {
    reason != .overloaded && changes.cameBack(id)
  }

  private func decided(
    _ id: UInt64, _ outcome: StoreReply.Outcome, _ call: Call, _ added: MemberRecord?
  ) {
    changes.finish(id)
    offerChanges()
    if case .failure(let error) = outcome {
      if call.method == .memberPromote {
        pipeline.member.metrics.server.learnerPromoteFailures.series(error.message).increment()
      }
      return call.fail(error)
    }
    if call.method == .memberPromote {
      pipeline.member.metrics.server.learnerPromoteSuccesses.increment()
    }
    // The member that it is about hears of it no later than the caller, who may turn to it at once.
    pipeline.member.host.raft.send(.announceCommit)
    reply(call, added: added)
  }

  /// A change may be lost with a leader: its caller's end is the change's as well.
  fileprivate func abandon(_ id: UInt64) {
    changes.finish(id)
    _ = pipeline.pending.waiting.take(id)
  }

  // MARK: - Time

  /// Another member leads, or a heartbeat interval has passed.
  func tick() {
    offerChanges()
    for (call, step) in exchange(&retries, with: []) where !call.isOver { call.attempt(step) }
  }

  // MARK: - Answers

  /// - Parameters:
  ///   - added: the member that the call has added.
  ///   - members: all of them, if another member has told.
  func reply(_ call: Call, added: MemberRecord? = nil, members: [MemberRecord]? = nil) {
    let members = (members ?? pipeline.member.storeStatus.membership.members).map(
      Etcdserverpb_Member.init)
    // Answers about the cluster speak of no revision.
    var header = pipeline.member.header()
    header.revision = 0
    guard let added else {
      // The responses to a removal, an update and a promotion have the same fields as this one.
      return call.reply(
        Etcdserverpb_MemberListResponse.with { ($0.header, $0.members) = (header, members) })
    }
    call.reply(
      Etcdserverpb_MemberAddResponse.with {
        ($0.header, $0.member, $0.members) = (header, Etcdserverpb_Member(added), members)
      })
  }
}

/// Ends the wait for a change with the call that asked for it.
private final class ChangeObserver: CallObserver {
  let service: ClusterService
  let change: UInt64

  init(service: ClusterService, change: UInt64) {
    self.service = service
    self.change = change
  }

  func ended() { service.abandon(change) }
}

extension Membership {
  /// The release that all members understand.
  var release: Release { clusterVersion.flatMap(Release.init) ?? Release(3, 0) }
}

extension Etcdserverpb_Member {
  init(_ record: MemberRecord) {
    self.init()
    id = record.id
    name = record.name
    peerUrls = record.peerURLs
    clientUrls = record.clientURLs
    isLearner = record.isLearner
  }
}
