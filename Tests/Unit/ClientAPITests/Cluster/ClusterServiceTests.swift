import ApusBase
import ApusCompatibility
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

  private func voter(_ url: String) -> Etcdserverpb_MemberAddRequest {
    .with { $0.peerUrls = [url] }
  }

  /// Makes a call that must fail within the same iteration of the loop, without a proposal.
  private func refusal(_ method: APIMethod, _ request: some SwiftProtobuf.Message) throws -> String?
  {
    let client = try server.call(method, request).client
    #expect(server.takeRaftRequests().isEmpty)
    return client.error
  }

  private func addUnstartedVoter(at server: TestServer) throws {
    try server.member.storeStatus.membership.apply(
      .adding(MemberRecord(id: 9, peerURLs: [])), maxLearners: 1)
  }

  @Test func aProvisionalListingShowsEachClientURLOnce() {
    let record = MemberRecord(id: 2, peerURLs: [], clientURLs: ["b", "a", "a"])
    #expect(Etcdserverpb_Member(record).clientUrls == ["b", "a"])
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
      removed: [], versions: .init(clusterVersion: "3.7.0"))
    server.succeed(id)
    let message = try #require(client.messages.first)
    let answer = try Etcdserverpb_MemberAddResponse(serializedBytes: message)
    #expect(answer.member.id == new && answer.member.peerUrls == ["http://new:1"])
    #expect(answer.members.map(\.id) == [1, 2, 3, new])
    #expect(answer.header.revision == 0)
    #expect(server.openRequests == 0)
  }

  @Test func badRequestsAreRefusedInEtcdsWords() throws {
    #expect(
      try server.call(.memberAdd, learner("no url")).client.error
        == EtcdError.memberURLsInvalid.message)
    server.join(2)
    server.receive(.linkChanged(2, isActive: false))
    #expect(try refusal(.memberAdd, learner()) == "etcdserver: unhealthy cluster")
  }

  @Test func aLinkThatHasJustReturnedCausesARefusalAtOnce() throws {
    server.join(2, 3)
    for isActive in [false, true] { server.receive(.linkChanged(2, isActive: isActive)) }
    server.wait(.seconds(4))
    #expect(try refusal(.memberAdd, learner()) == EtcdError.unhealthy.message)
    server.wait(.seconds(1))
    try server.call(.memberAdd, learner())
    #expect(server.takeRaftRequests().count == 1)
  }

  @Test(arguments: [false, true]) func aChangeIsCheckedWhenItsTurnComes(onOtherThread: Bool) throws
  {
    let queue = server.pipeline.member.settings.membershipQueue
    let other = try onOtherThread ? TestServer { $0.membershipQueue = queue } : server
    for each in [server, other] { each.join(2) }
    // Real servers make different IDs.
    _ = other.pipeline.member.ids.next()
    try server.call(.memberAdd, voter("http://a:1"))
    let first = try #require(server.takeRaftRequests().first?.id)
    let second = try other.call(.memberAdd, voter("http://b:1")).client
    #expect(other.takeRaftRequests().isEmpty && second.status == nil)
    try addUnstartedVoter(at: other)
    server.succeed(first)
    #expect(other.takeRaftRequests().isEmpty)
    #expect(second.error == EtcdError.notEnoughStartedMembers.message)
  }

  /// An Apus leader says that it has refused a change. etcd does not, so the outcome is unknown.
  @Test(arguments: [false, true]) func anOvertakenChangeIsCheckedAgain(isTold: Bool) throws {
    server.join(2)
    server.follow(2)
    let client = try server.call(.memberAdd, voter("http://a:1")).client
    let id = try #require(server.takeRaftRequests().first?.id)
    try addUnstartedVoter(at: server)
    if isTold { server.receive(.proposalsDropped([id], .outdated)) }
    for _ in 0..<8 {
      server.wait(.seconds(1))
      #expect(server.takeRaftRequests().isEmpty)
    }
    #expect(client.error == (isTold ? EtcdError.notEnoughStartedMembers : .timeout).message)
    #expect(server.openRequests == 0)
  }

  @Test(arguments: [false, true])
  func aFollowerCatchesUpBeforeItRepeatsAChange(isOvertaken: Bool) throws {
    server.join(2)
    server.follow(2)
    try server.call(.memberAdd, voter("http://a:1"))
    let first = server.takeRaftRequests()
    try #require(first.count == 1)
    server.member.now = server.member.now + .seconds(1)
    #expect(server.takeRaftRequests().isEmpty)
    if isOvertaken { try addUnstartedVoter(at: server) }
    server.catchUp()
    #expect(server.takeRaftRequests() == (isOvertaken ? [] : first))
  }

  @Test(arguments: [false, true]) func aChangeIsDroppedOnceItsCallerHasLeft(cancels: Bool) throws {
    server.join(2, 3)
    server.follow(0)
    let rpc = try server.call(.memberAdd, learner(), timeout: cancels ? nil : .seconds(2)).rpc
    #expect(server.takeRaftRequests().isEmpty)
    if cancels { server.cancel(rpc) } else { server.wait(.seconds(2)) }
    server.follow(2)
    #expect(server.takeRaftRequests().isEmpty && server.openRequests == 0)
  }

  @Test func tooManyChangesAreRefused() throws {
    server.join(2, 3)
    server.follow(0)
    for _ in 0..<MembershipGate.changesMax { #expect(try refusal(.memberAdd, learner()) == nil) }
    #expect(try refusal(.memberAdd, learner()) == EtcdError.tooManyRequests.message)
  }

  @Test(arguments: [
    ("3.5.31", false), ("3.6.11", false), ("3.6.12", true), ("3.5.999", true), ("3.5.6011", false),
  ])
  func aLearnerIsUpdatedOnlyIfItStaysOne(rule: String, isProposed: Bool) throws {
    server.join(2, learners: [3])
    server.member.storeStatus.membership.versions.clusterVersion = rule.prefix(4) + "0"
    server.member.storeStatus.membership.versions.rule = RecordedRule(rule)
    try server.call(
      .memberUpdate,
      Etcdserverpb_MemberUpdateRequest.with { ($0.id, $0.peerUrls) = (3, ["http://b:1"]) })
    #expect(server.takeRaftRequests().isEmpty != isProposed)
  }

  @Test(arguments: [true, false])
  func aLearnerIsRefusedWithoutAnEntryAfterCatchingUp(wasPromoted: Bool) throws {
    server.join(2, learners: [3])
    server.follow(2)
    let client = try server.call(.memberAdd, learner()).client
    #expect(server.takeRaftRequests().isEmpty && client.error == nil)
    if wasPromoted { server.member.storeStatus.membership.reconcile(ConfState(voters: [3])) }
    server.catchUp()
    #expect(server.takeRaftRequests().isEmpty != wasPromoted)
    #expect(client.error == (wasPromoted ? nil : EtcdError.tooManyLearners.message))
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

  @Test func aChangeWhoseClientHasGoneHoldsUpOthersUntilItIsTakenForLost() throws {
    server.join(2, 3)
    let rpc = try server.call(.memberAdd, learner()).rpc
    try server.call(.memberAdd, learner("http://newer:1"))
    _ = server.takeRaftRequests()
    server.cancel(rpc)
    #expect(server.takeRaftRequests().isEmpty)
    server.wait(.seconds(1))
    #expect(server.takeRaftRequests().count == 1)
    server.services.flush()
    #expect(server.openRequests == 1)
  }

  @Test(arguments: [false, true]) func aLeaderThatIsToGoIsAskedToStepDownFirst(stepsDown: Bool)
    throws
  {
    server.join(2, 3)
    try server.call(.memberRemove, Etcdserverpb_MemberRemoveRequest.with { $0.id = TestMember.id })
    #expect(server.takeRaftRequests() == [.replaceLeader])
    server.receive(.tick)
    #expect(server.takeRaftRequests().isEmpty)
    if stepsDown { server.follow(3) } else { server.wait(.seconds(2)) }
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
      try refusal(.memberPromote, promotion(of: 3))
        == EtcdError.learnerNotReady.message)
    #expect(
      try refusal(.memberPromote, promotion(of: 4))
        == EtcdError.memberNotFound.message)
    server.member.raftStatus.peers[2].match = 9
    server.member.raftStatus.peers[2].isStoreBehind = true
    #expect(try refusal(.memberPromote, promotion(of: 3)) == EtcdError.learnerNotReady.message)
    server.member.raftStatus.peers[2].isStoreBehind = false
    try server.call(.memberPromote, promotion(of: 3))
    #expect(server.takeRaftRequests().count == 1)
  }

  @Test func aDeadLearnerIsNotPromotedIfTheQuorumWouldNeedIt() throws {
    server.join(learners: [3])
    server.receive(.linkChanged(3, isActive: false))
    #expect(try refusal(.memberPromote, promotion(of: 3)) == EtcdError.learnerNotReady.message)
  }

  @Test func aFollowerAsksTheLeaderForAPromotion() throws {
    server.join(2, learners: [3])
    server.follow(2)
    let client = try server.call(.memberPromote, promotion(of: 3)).client
    server.services.flush()
    let first = try #require(server.member.posts.first)
    #expect(first.member == 2 && first.path == "/members/promote/3")
    // No answer: it is asked again.
    server.receive(.peerResponse(id: first.id, status: nil, body: []))
    server.wait(.milliseconds(100))
    server.services.flush()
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
    server.services.flush()
    #expect(client.status == nil)
    server.wait(.seconds(1))
    server.services.flush()
    #expect(client.error == "etcdserver: request timed out")
    #expect(server.member.posts.isEmpty)
  }

  @Test func theLeaderPromotesForOthers() throws {
    server.join(2, learners: [3])
    server.receive(.promote(request: 5, 3))
    let id = try #require(server.takeRaftRequests().first?.id)
    // One change at a time: the other member asks again.
    server.receive(.promote(request: 6, 3))
    server.wait(.milliseconds(100))
    server.services.flush()
    #expect(server.member.peerAnswers.map(\.request) == [6])
    server.succeed(id)
    #expect(server.member.peerAnswers.map(\.request) == [6, 5])
    server.follow(2)
    server.receive(.promote(request: 7, 3))
    server.services.flush()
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
    server.member.storeStatus.membership.versions.downgrade = DowngradeInfo(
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
