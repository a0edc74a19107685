import ApusBase
import ApusHTTP
import ApusObservability
import EtcdAPI
import StoreActor

/// Only the leader knows whether a learner has caught up, so a follower passes a promotion on.
extension MembershipGate {
  func forward(_ change: Change, promoting learner: MemberID) {
    guard let call = change.call else { return refuse(change, .notLeader) }
    guard member.leader != 0 else { return }
    change.state = .forwarded
    // The permission was checked here, but an etcd leader may check it again.
    let token = Credentials(of: call).token
    member.host.post(
      id: change.id, to: member.leader, path: "/members/promote/\(learner)", body: [],
      headers: token.map { [HTTPField("Authorization", $0)] } ?? [])
  }

  /// Takes the leader's response. Returns false if the ID is that of another request.
  func leaderAnswered(_ id: UInt64, status: Int?, _ body: Bytes) -> Bool {
    guard let change = changes.first(where: { $0.id == id }) else { return false }
    let text = String(decoding: body, as: UTF8.self)
    switch status {
    case 200:
      let members = MemberRecord.list(decodingJSON: body) ?? member.storeStatus.membership.members
      finish(change, .success(members))
    case 404: refuse(change, .memberNotFound)
    case 412 where text.contains(EtcdError.learnerNotReady.message):
      refuse(change, .learnerNotReady)
    case 412 where text.contains(MembershipError.notLearner.description):
      refuse(change, .memberNotLearner)
    default: retrySoon(change)
    }
    return true
  }

  func countPromotion(_ outcome: Outcome) {
    switch outcome {
    case .success: member.metrics.server.learnerPromoteSuccesses.increment()
    case .failure(let error):
      member.metrics.server.learnerPromoteFailures.series(error.message).increment()
    }
  }
}
