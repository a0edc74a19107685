import ApusActors
import ApusBase
import ApusHTTP
import EtcdAPI
import RaftActor
import StoreActor

/// A client of this member wants a learner promoted, which only the leader can decide.
struct PromotionRequest {
  let call: Call
  let member: MemberID
  let giveUpAt: Instant
}

/// Promotions of learners between members.
extension ClusterService {
  func askLeader(_ request: PromotionRequest) {
    let call = request.call
    guard !call.isOver else { return }
    guard pipeline.member.now < request.giveUpAt else { return call.fail(.timeout) }
    if let deadline = call.deadline, deadline <= pipeline.member.now {
      return call.fail(.deadlineExceeded)
    }
    guard pipeline.member.leader != 0 else {
      return retries.append((call, { self.askLeader(request) }))
    }
    guard !pipeline.member.isLeader else {
      return call.attempt { submit(try promotion(of: request.member), for: call) }
    }
    let id = pipeline.member.ids.next()
    promotions[id] = request
    // The caller may do this, as was asked here; a leader of etcd may ask again.
    let token = call.metadata("token") ?? call.metadata("authorization")
    pipeline.member.host.post(
      id: id, to: pipeline.member.leader, path: "/members/promote/\(request.member)", body: [],
      headers: token.map { [HTTPField("Authorization", $0)] } ?? [])
  }

  /// Takes a leader's answer; false if the id is of another question.
  func leaderAnswered(_ id: UInt64, status: Int?, _ body: Bytes) -> Bool {
    guard let request = promotions.removeValue(forKey: id) else { return false }
    let call = request.call
    let text = String(decoding: body, as: UTF8.self)
    switch status {
    case 200: reply(call, members: MemberRecord.list(decodingJSON: body))
    case 404: call.fail(.memberNotFound)
    case 412 where text.contains(EtcdError.learnerNotReady.message): call.fail(.learnerNotReady)
    case 412 where text.contains(MembershipError.notLearner.description):
      call.fail(.memberNotLearner)
    default: retries.append((call, { self.askLeader(request) }))
    }
    return true
  }

  /// A client of another member wants a learner promoted.
  func promote(_ member: MemberID, forPeer request: UInt64) {
    let (host, raft) = (pipeline.member.host, pipeline.member.host.raft)
    do throws(EtcdError) {
      guard pipeline.member.isLeader else { throw .notLeader }
      try propose(try promotion(of: member)) { outcome in
        raft.send(.announceCommit)
        host.answerPeer(request, outcome)
      }
    } catch {
      host.answerPeer(request, .failure(error))
    }
  }
}
