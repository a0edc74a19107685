import ApusActors
import ApusBase
import ApusObservability
import EtcdAPI
import RaftActor
import StoreActor

/// The only way for a membership change to reach Raft (docs/internals/request-paths.md).
///
/// A change waits in the member's ``MembershipQueue``. Each time it is proposed, it is first checked
/// against the applied membership, and its caller must still be waiting. An Apus leader refuses it if
/// another change has entered the log since that check, which also orders those of different members.
final class MembershipGate {
  /// The members after the change.
  typealias Outcome = Result<[MemberRecord], EtcdError>

  final class Change {
    enum State: Equatable {
      case new
      case waiting(until: Instant)
      /// It keeps its place in the queue until it is answered or taken for lost.
      case proposed(lostAt: Instant)
      /// The leader has been asked to make this promotion.
      case forwarded
      /// It will not be proposed again, but an earlier proposal may still be applied.
      case uncertain(until: Instant)
    }

    /// The read that precedes each repetition of a lost proposal, and a refusal of a learner.
    enum CatchUp { case due, underWay, done }

    let id: UInt64
    let request: MembershipRequest
    let call: Call?
    let done: (Outcome) -> Void
    var state = State.new
    /// It is neither proposed nor forwarded after this time.
    var sendBy = Instant.never
    /// Its proposals that have been neither refused nor applied.
    var openProposals = 0
    var catchUp = CatchUp.due
    /// Until when the removal of the leader waits for a successor.
    var handoverDeadline: Instant?

    init(
      id: UInt64, _ request: MembershipRequest, _ call: Call?, _ done: @escaping (Outcome) -> Void
    ) {
      self.id = id
      self.request = request
      self.call = call
      self.done = done
    }
  }

  /// Every iteration of the loop looks at each of a server's changes.
  static let changesMax = 128

  let member: MemberView
  private let pipeline: RequestPipeline
  private let inbox: Inbox<ServerInput>
  private let queue: MembershipQueue
  // Exclusivity checks are off, because every iteration of the loop reads it. No access calls out.
  @exclusivity(unchecked) private(set) var changes: [Change] = []

  init(_ pipeline: RequestPipeline, inbox: Inbox<ServerInput>) {
    self.pipeline = pipeline
    self.inbox = inbox
    member = pipeline.member
    queue = member.settings.membershipQueue
  }

  /// - Parameter call: nil for peers and automatic membership. Their changes hardly wait, because
  ///   nothing tells whether they are still wanted. Both ask again.
  func submit(_ request: MembershipRequest, for call: Call?, then done: @escaping (Outcome) -> Void)
  {
    guard changes.count < Self.changesMax else { return done(.failure(.tooManyRequests)) }
    let change = Change(id: member.ids.next(), request, call, done)
    // As in etcd, only promotions have a timeout besides that of their caller.
    if case .promote = request { change.sendBy = member.deadline }
    if call == nil { change.sendBy = member.now + member.settings.tickInterval }
    changes.append(change)
    pipeline.pending.expect(change.id) { [unowned self] in applied(change, $0) }
  }

  /// Must be called in every iteration of the loop, after the writes have been flushed.
  @inline(__always) func flush() { if !changes.isEmpty { advanceAll() } }

  /// Raft or the leader has refused a proposal. Returns false if it is not a membership change.
  func dropped(_ id: UInt64, _ reason: RaftCore.DropReason) -> Bool {
    guard let change = changes.first(where: { $0.id == id }) else { return false }
    change.openProposals -= 1
    if reason == .overloaded { refuse(change, .tooManyRequests) } else { retrySoon(change) }
    return true
  }

  // MARK: - Steps

  private func advanceAll() {
    for change in changes {
      if let call = change.call, call.deadline ?? .never <= member.now { call.fail(.timeout) }
      switch change.state {
      case .new: offer(change)
      case .waiting(let time), .proposed(let time): if member.now >= time { offer(change) }
      case .forwarded: break
      case .uncertain(let time):
        if change.call?.isOver == true || member.now >= time {
          finish(change, .failure(.timeout))
        } else if member.leader == 0 {
          // The next leader may commit it.
          change.state = .uncertain(until: member.deadline)
        }
      }
    }
  }

  private func offer(_ change: Change) {
    let isNew = exchange(&change.state, with: .waiting(until: .zero)) == .new
    let caller =
      change.call.map { pipeline.writes.queue.presence(of: $0, hasWaited: !isNew) } ?? .waits
    guard caller != .left, member.now < change.sendBy else { return refuse(change, .timeout) }
    guard caller == .waits else { return }
    if case .promote(let learner) = change.request, !member.isLeader {
      queue.leave(change.id)
      return forward(change, promoting: learner)
    }
    guard queue.isNext(change.id, of: inbox) else { return }
    // The previous change may have ended on another thread just now.
    member.refreshStatus()
    do { try rules.check(change.request, member.raftStatus) } catch { return refuse(change, error) }
    guard isLeaderReady, !awaitsHandover(change), !awaitsCatchUp(change) else { return }
    let entry = change.request.confChange(
      id: change.id, in: member.storeStatus.membership, maxLearners: member.settings.maxLearners)
    guard rules.exceedsLearnerLimit(entry) else { return propose(change, as: entry) }
    // The caller may have just promoted or removed a learner through another member.
    if hasCaughtUp(for: change) { refuse(change, .tooManyLearners) }
  }

  private func propose(_ change: Change, as entry: ConfChange) {
    let checkedAt =
      if case .automatic(_, let index) = change.request { index } else {
        member.storeStatus.applied
      }
    change.state = .proposed(lostAt: member.now + member.electionTimeout)
    change.openProposals += 1
    change.catchUp = .due
    member.host.raft.send(
      .changeConfiguration(id: change.id, payload: entry.encoded(), checkedAt: checkedAt))
  }

  private var rules: ReconfigurationRules {
    ReconfigurationRules(
      isStrict: member.settings.strictReconfigCheck, local: member.settings.member,
      membership: member.storeStatus.membership, links: member.links, now: member.now)
  }

  /// Until an entry of its term is applied, a leader cannot tell whether a change is in its log.
  private var isLeaderReady: Bool {
    member.leader != 0 && member.storeStatus.appliedTerm == member.raftStatus.term
  }

  /// A leader hands over before it is removed, because its exit would cost an election.
  private func awaitsHandover(_ change: Change) -> Bool {
    guard case .remove(member.leader, _) = change.request else { return false }
    if let deadline = change.handoverDeadline { return member.now < deadline }
    change.handoverDeadline = member.now + member.electionTimeout * 2
    member.host.raft.send(.replaceLeader)
    return true
  }

  /// An etcd leader silently drops a change that meets another one, and would accept its repetition
  /// unchecked (`stepLeader` in raft.go). So a follower must first have applied that other change.
  private func awaitsCatchUp(_ change: Change) -> Bool {
    change.openProposals > 0 && !member.isLeader && !hasCaughtUp(for: change)
  }

  private func hasCaughtUp(for change: Change) -> Bool {
    if change.catchUp == .due {
      change.catchUp = .underWay
      pipeline.reads.read(.nothing, .linearizable) { outcome in
        change.catchUp = if case .message = outcome { .done } else { .due }
      }
    }
    return change.catchUp == .done
  }

  func retrySoon(_ change: Change) {
    change.state = .waiting(until: member.now + member.settings.tickInterval / 2)
  }

  // MARK: - The end

  private func applied(_ change: Change, _ outcome: StoreReply.Outcome) {
    guard case .failure(let error) = outcome else {
      return finish(change, .success(member.storeStatus.membership.members))
    }
    // A repeated proposal fails if the first has succeeded, which a snapshot can hide.
    finish(change, .failure(change.openProposals > 1 ? .timeout : error))
  }

  /// A refusal tells the caller that nothing will happen, so it must not follow an open proposal.
  func refuse(_ change: Change, _ error: EtcdError) {
    guard change.openProposals > 0 else { return finish(change, .failure(error)) }
    change.state = .uncertain(until: member.deadline)
    queue.leave(change.id)
  }

  func finish(_ change: Change, _ outcome: Outcome) {
    changes.removeAll { $0 === change }
    queue.leave(change.id)
    _ = pipeline.pending.waiting.take(change.id)
    if case .promote = change.request, member.isLeader { countPromotion(outcome) }
    change.done(outcome)
  }
}
