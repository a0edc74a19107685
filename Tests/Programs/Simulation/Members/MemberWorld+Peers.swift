import ApusActors
import ApusBase
import ApusClientAPI
import EtcdAPI
import RaftActor
import StoreActor
import SwiftProtobuf

// What members ask each other for their clients: renewals of leases, which only a leader can decide.

extension MemberWorld {
  /// A question on its way, and who has asked.
  struct Question {
    let content: PeerQuestion
    let from: Int
    let incarnation: Int
  }

  func ask(_ content: PeerQuestion, from node: MemberNode) {
    let question = Question(content: content, from: node.slot, incarnation: node.incarnation)
    if plant == .renewalWithoutLeader, let leases = Self.batch(in: content) {
      return answer(question, .message(LeaseForwarding.encodeBatch(leases.map { _ in 60 })))
    }
    guard let to = slot(of: content.member), !blocked[node.slot][to],
      !chance(options.loss, of: 1000)
    else { return answer(question, status: nil, [], after: 100 * World.millisecond) }
    queue.add(.question(question, to: to), at: now + 50_000 + delay(options.messageDelay))
  }

  func deliver(_ question: Question, to slot: Int, _ event: Event) {
    guard nodes[slot].actors != nil, let input = input(for: question.content) else {
      return answer(question, status: nil, [], after: World.millisecond)
    }
    guard let node = live(slot, nodes[slot].incarnation, event) else { return }
    // Now and then the leader is one that takes no batches, like etcd.
    if case .renewals = input, chance(1, of: 50) { return answer(question, status: 404, []) }
    questions.append(question)
    node.actors?.server.inbox.send(input)
    collect(node)
  }

  /// What the peer port makes of a question that is the next in `questions`.
  private func input(for question: PeerQuestion) -> ServerInput? {
    let request = UInt64(questions.count)
    if let leases = Self.batch(in: question) { return .renewals(request: request, leases) }
    return Self.lease(in: question).map {
      .forwarded(ForwardedRead(request: request, read: .leaseKeepAlive($0), demand: .leadership))
    }
  }

  /// The other member's answer, as its peer port gives it.
  func answer(_ question: Question, _ outcome: StoreReply.Outcome) {
    switch outcome {
    case .failure(.leaseNotFound): answer(question, status: 404, [])
    case .failure: answer(question, status: 400, [])
    case .message(let message) where question.content.path == LeaseForwarding.batchPath:
      answer(question, status: 200, message)
    case .message(let message):
      let renewed = try? Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: message)
      answer(question, status: (renewed?.ttl ?? 0) > 0 ? 200 : 404, message)
    }
  }

  private func answer(_ question: Question, status: Int?, _ body: Bytes, after: UInt64 = 50_000) {
    queue.add(
      .questionAnswered(question, status: status, body),
      at: now + after + delay(options.messageDelay))
  }

  private static func lease(in question: PeerQuestion) -> LeaseID? {
    guard question.path == LeaseForwarding.renewalPath else { return nil }
    return try? Etcdserverpb_LeaseKeepAliveRequest(serializedBytes: question.body).id
  }

  private static func batch(in question: PeerQuestion) -> [LeaseID]? {
    question.path == LeaseForwarding.batchPath ? LeaseForwarding.decodeBatch(question.body) : nil
  }
}
