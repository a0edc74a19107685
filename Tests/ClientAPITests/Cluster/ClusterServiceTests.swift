import ApusBase
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct ClusterServiceTests {
  private let server: TestServer

  init() throws { server = try TestServer() }

  private func learner(_ url: String = "http://new:1") -> Etcdserverpb_MemberAddRequest {
    .with {
      $0.peerUrls = [url]
      $0.isLearner = true
    }
  }

  private func promotion(of id: MemberID) -> Etcdserverpb_MemberPromoteRequest {
    .with { $0.id = id }
  }

  @Test func anAddedMemberIsInTheAnswer() throws {
    server.join(2, 3)
    let client = try server.call(.memberAdd, learner()).client
    let requests = server.takeRaftRequests()
    guard case .change(let id, .addLearnerNode, let new)? = requests.first else {
      Issue.record("no change was proposed: \(requests)")
      return
    }
    server.member.storeStatus.membership = Membership(
      members: server.member.storeStatus.membership.members
        + [MemberRecord(id: new, peerURLs: ["http://new:1"], isLearner: true)],
      removed: [], clusterVersion: "3.7.0")
    server.succeed(id)
    let message = try #require(client.messages.first)
    let answer = try Etcdserverpb_MemberAddResponse(serializedBytes: message)
    #expect(answer.member.id == new && answer.member.peerUrls == ["http://new:1"])
    #expect(answer.members.map(\.id) == [1, 2, 3, new])
    #expect(answer.header.revision == 0)
    // The new member hears of it at once.
    #expect(server.takeRaftRequests() == [.announceCommit])
    #expect(server.openRequests == 0)
  }

  @Test func badRequestsAreRefusedInEtcdsWords() throws {
    #expect(
      try server.call(.memberAdd, learner("no url")).client.error
        == EtcdError.memberURLsInvalid.message)
    server.join(2)
    server.receive(.linkChanged(2, isActive: false))
    #expect(
      try server.call(.memberAdd, learner()).client.error == "etcdserver: unhealthy cluster")
    #expect(server.takeRaftRequests().isEmpty)
  }

  @Test(arguments: [false, true], [false, true])
  func aChangeWaitsForAYoungLinkThatHolds(removes: Bool, flaps: Bool) throws {
    func reconnect() {
      for isActive in [false, true] { server.receive(.linkChanged(2, isActive: isActive)) }
    }
    func change(within timeout: Duration) throws -> TestClient {
      try removes
        ? server.call(
          .memberRemove, Etcdserverpb_MemberRemoveRequest.with { $0.id = 3 }, timeout: timeout
        ).client
        : server.call(.memberAdd, learner(), timeout: timeout).client
    }
    server.join(2, 3)
    reconnect()
    #expect(try change(within: .seconds(4)).error == EtcdError.unhealthy.message)
    let client = try change(within: .seconds(60))
    server.wait(.seconds(4))
    #expect(client.status == nil && server.takeRaftRequests().isEmpty)
    if flaps { reconnect() }
    server.wait(.seconds(1))
    #expect(client.error == (flaps ? EtcdError.unhealthy.message : nil))
    #expect(server.takeRaftRequests().count == (flaps ? 0 : 1))
  }

  @Test func changesThatHaveWaitedAreCheckedOneAfterTheOther() throws {
    server.join(2)
    for isActive in [false, true] { server.receive(.linkChanged(2, isActive: isActive)) }
    let clients = try ["http://a:1", "http://b:1"].map { url in
      try server.call(.memberAdd, Etcdserverpb_MemberAddRequest.with { $0.peerUrls = [url] }).client
    }
    server.wait(.seconds(5))
    let first = try #require(server.takeRaftRequests().first?.id)
    let members = server.member.storeStatus.membership.members + [MemberRecord(id: 9, peerURLs: [])]
    server.member.storeStatus.membership = Membership(
      members: members, removed: [], clusterVersion: "3.7.0")
    server.succeed(first)
    server.receive(.tick)
    #expect(clients[1].error == EtcdError.notEnoughStartedMembers.message)
  }

  @Test func aSecondChangeWaitsForTheFirst() throws {
    server.join(2, 3)
    try server.call(.memberAdd, learner())
    try server.call(.memberAdd, learner("http://newer:1"))
    let first = server.takeRaftRequests()
    try #require(first.count == 1)
    server.receive(.tick)
    #expect(server.takeRaftRequests().isEmpty)
    server.succeed(try #require(first[0].id))
    #expect(server.takeRaftRequests().count { $0.id != nil } == 1)
  }

  /// What found no leader is in no log. Its client waits as long as it likes.
  @Test func aDroppedChangeIsProposedAgain() throws {
    server.join(2, 3)
    let client = try server.call(.memberAdd, learner()).client
    let id = try #require(server.takeRaftRequests().first?.id)
    server.receive(.proposalsDropped([id], .noLeader))
    server.wait(.seconds(60))
    #expect(client.status == nil)
    #expect(server.takeRaftRequests().map(\.id) == [id])
    server.receive(.proposalsDropped([id], .overloaded))
    #expect(client.error == "etcdserver: too many requests")
  }

  @Test func aChangeWhoseClientHasGoneHoldsUpNobody() throws {
    server.join(2, 3)
    let rpc = try server.call(.memberAdd, learner()).rpc
    try server.call(.memberAdd, learner("http://newer:1"))
    _ = server.takeRaftRequests()
    server.cancel(rpc)
    server.receive(.tick)
    #expect(server.takeRaftRequests().count == 1)
    #expect(server.openRequests == 1)
  }

  @Test func aLeaderThatIsToGoStepsDownFirst() throws {
    server.join(2, 3)
    try server.call(.memberRemove, Etcdserverpb_MemberRemoveRequest.with { $0.id = TestMember.id })
    #expect(server.takeRaftRequests() == [.replaceLeader])
    server.receive(.tick)
    #expect(server.takeRaftRequests().isEmpty)
    server.follow(3)
    let requests = server.takeRaftRequests()
    guard case .change(_, .removeNode, TestMember.id)? = requests.first else {
      Issue.record("the leader was not removed: \(requests)")
      return
    }
  }

  // MARK: - Promotions

  @Test func aLearnerThatLagsBehindIsNotPromoted() throws {
    server.join(2, learners: [3])
    server.member.raftStatus.peers[2].match = 8
    #expect(
      try server.call(.memberPromote, promotion(of: 3)).client.error
        == EtcdError.learnerNotReady.message)
    #expect(
      try server.call(.memberPromote, promotion(of: 4)).client.error
        == EtcdError.memberNotFound.message)
    server.member.raftStatus.peers[2].match = 9
    try server.call(.memberPromote, promotion(of: 3))
    #expect(server.takeRaftRequests().count == 1)
  }

  @Test func aFollowerAsksTheLeaderForAPromotion() throws {
    server.join(2, learners: [3])
    server.follow(2)
    let client = try server.call(.memberPromote, promotion(of: 3)).client
    let first = try #require(server.member.posts.first)
    #expect(first.member == 2 && first.path == "/members/promote/3")
    // No answer: it is asked again.
    server.receive(.peerResponse(id: first.id, status: nil, body: []))
    server.receive(.tick)
    try #require(server.member.posts.count == 2)
    let reason = Bytes(EtcdError.learnerNotReady.message.utf8)
    server.receive(.peerResponse(id: server.member.posts[1].id, status: 412, body: reason))
    #expect(client.error == EtcdError.learnerNotReady.message)
  }

  @Test func aPromotionWithoutALeaderIsGivenUp() throws {
    server.join(2, learners: [3])
    server.follow(0)
    let client = try server.call(.memberPromote, promotion(of: 3)).client
    server.wait(.seconds(6))
    #expect(client.status == nil)
    server.wait(.seconds(1))
    #expect(client.error == "etcdserver: request timed out")
    #expect(server.member.posts.isEmpty)
  }

  @Test func theLeaderPromotesForOthers() throws {
    server.join(2, learners: [3])
    server.receive(.promote(request: 5, 3))
    let id = try #require(server.takeRaftRequests().first?.id)
    // One change at a time: the other member asks again.
    server.receive(.promote(request: 6, 3))
    #expect(server.member.peerAnswers.map(\.request) == [6])
    server.succeed(id)
    #expect(server.member.peerAnswers.map(\.request) == [6, 5])
    server.follow(2)
    server.receive(.promote(request: 7, 3))
    guard case .failure(.notLeader)? = server.member.peerAnswers.last?.outcome else {
      Issue.record("a follower promoted a learner")
      return
    }
  }

  // MARK: - Downgrades

  @Test(arguments: [
    ("3.5", EtcdError.downgradeVersionInvalid), ("3.5.1", .downgradeVersionInvalid),
    ("three", .downgradeVersionMalformed),
  ])
  func anInvalidDowngradeIsRefused(version: String, error: EtcdError) throws {
    let request = Etcdserverpb_DowngradeRequest.with {
      $0.action = .enable
      $0.version = version
    }
    let client = try server.call(.downgrade, request).client
    server.catchUp()
    #expect(client.error == error.message)
    #expect(try server.takeProposals().isEmpty)
  }

  @Test func aDowngradeOfEtcdIsCancelled() throws {
    server.member.storeStatus.membership.downgrade = DowngradeInfo(
      isEnabled: true, targetVersion: "3.6.0")
    let request = Etcdserverpb_DowngradeRequest.with { $0.action = .cancel }
    let client = try server.call(.downgrade, request).client
    server.catchUp()
    let proposals = try server.takeProposals()
    #expect(proposals.map(\.envelope.kind) == [.downgradeInfoSet])
    server.succeed(try #require(proposals.first).id)
    let message = try #require(client.messages.first)
    #expect(try Etcdserverpb_DowngradeResponse(serializedBytes: message).version == "3.7")
  }
}
