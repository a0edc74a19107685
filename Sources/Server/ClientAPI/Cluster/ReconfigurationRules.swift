import ApusBase
import ApusCompatibility
import ApusConfiguration
import EtcdAPI
import RaftActor
public import StoreActor

/// What a member checks before it puts a membership change into the log: that the change leaves a
/// quorum of members that have started and are connected.
///
/// The rules are etcd's (`--strict-reconfig-check`). They read one member's view and may be wrong a
/// moment later; what makes a change valid is decided when it is applied.
///
/// etcd judges a new learner by its own `--max-learners`, and so does Apus if etcd proposed it. A
/// joiner skips the learners that never became members, but only if it reaches another Apus member
/// and does not restart meanwhile.
struct ReconfigurationRules {
  var isStrict: Bool
  /// The member that checks.
  var local: MemberID
  var membership: Membership
  var links: LinkTimes
  var now: Instant

  private var voters: [MemberRecord] { membership.members.filter { !$0.isLearner } }

  /// - Parameter raft: must be that of the leader for a promotion.
  func check(_ request: MembershipRequest, _ raft: RaftCore.Status) throws(EtcdError) {
    switch request {
    case .add(let record): try checkAdd(isLearner: record.isLearner)
    case .remove(let id, _): try checkRemove(id)
    case .update(let record): try checkUpdate(record.id)
    case .promote(let id):
      guard membership[id: id] != nil else { throw .memberNotFound }
      guard raft.hasCaughtUp(id), !isDownButNeeded(learner: id) else { throw .learnerNotReady }
      try checkPromote()
    case .automatic: break
    }
  }

  /// A learner needs no quorum of started members, but a healthy cluster.
  func checkAdd(isLearner: Bool) throws(EtcdError) {
    guard isStrict else { return }
    let voters = voters
    let started = voters.count(where: \.isStarted)
    // The second member of a cluster of one may always be added: that is how clusters begin.
    let isFirst = started == 1 && voters.count == 1
    guard isLearner || isFirst || started >= Self.quorum(voters.count + 1) else {
      throw .notEnoughStartedMembers
    }
    guard voters.count == 1 || healthy(voters) >= Self.quorum(voters.count + 1) else {
      throw .unhealthy
    }
  }

  func checkRemove(_ id: MemberID) throws(EtcdError) {
    let voters = voters
    let rest = voters.filter { $0.id != id }
    // Without a voter the cluster would be gone, whatever the operator allows.
    guard !rest.isEmpty || voters.isEmpty else { throw .notEnoughStartedMembers }
    guard isStrict, membership[id: id]?.isLearner != true else { return }
    guard rest.count(where: \.isStarted) >= Self.quorum(rest.count) else {
      throw .notEnoughStartedMembers
    }
    // One that is down is no part of the quorum that is at work.
    guard id == local || links.isConnected(id) else { return }
    guard healthy(voters) - 1 >= 1 + (voters.count - 1) / 2 else { throw .unhealthy }
  }

  /// The replacement of a learner by a voter; the learner has started, or it would not be in sync.
  func checkPromote() throws(EtcdError) {
    guard isStrict else { return }
    let voters = voters
    guard voters.count(where: \.isStarted) + 1 >= Self.quorum(voters.count + 1) else {
      throw .notEnoughStartedMembers
    }
  }

  /// In an idle cluster, a learner still has the whole log long after it has died.
  private func isDownButNeeded(learner: MemberID) -> Bool {
    let connected = voters.count { $0.id == local || links.isConnected($0.id) }
    return isStrict && membership.isLearner(learner) && !links.isConnected(learner)
      && connected < Self.quorum(voters.count + 1)
  }

  /// Such an entry must stay out of the log, because a member that judges it by a higher limit of
  /// its own would add the learner.
  func exceedsLearnerLimit(_ change: ConfChange) -> Bool {
    var trial = membership
    do { try trial.apply(change, maxLearners: .max) } catch { return error == .tooManyLearners }
    return false
  }

  private func checkUpdate(_ id: MemberID) throws(EtcdError) {
    let isSafe = membership.versions.oldestEtcd?.behaviour.keepsLearnersInUpdates ?? true
    guard membership.isLearner(id), !isSafe || membership.versions.decidedVersion == nil else {
      return
    }
    throw EtcdError(
      .failedPrecondition,
      "apus: cannot change the peer URLs of a learner while the cluster may have a member of etcd "
        + "3.6.11 or older, which would then treat it as a voter; promote the learner first, or "
        + "remove it and add it again")
  }

  private static func quorum(_ count: Int) -> Int { count / 2 + 1 }

  private func healthy(_ voters: [MemberRecord]) -> Int {
    voters.count { $0.id == local || links.isStable($0.id, now: now) }
  }
}

extension MemberRecord {
  /// A member that has published itself.
  public var isStarted: Bool { !name.isEmpty }
}

/// The peer URLs of a new member: checked, and sorted as etcd stores them.
enum PeerURLList {
  static func checked(_ texts: [String]) throws(EtcdError) -> [String] {
    guard !texts.isEmpty else { throw .memberURLsInvalid }
    var urls: [EtcdURL] = []
    for text in texts {
      do throws(EtcdURLError) {
        urls.append(try EtcdURL(text))
      } catch {
        throw .memberURLsInvalid
      }
    }
    return urls.sorted().map(\.description)
  }
}
