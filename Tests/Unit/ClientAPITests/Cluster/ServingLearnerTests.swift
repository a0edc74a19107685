import ApusBase
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct ServingLearnerTests {
  private let put = Etcdserverpb_PutRequest.with { $0.key = Data("a".utf8) }

  private func makeLearner(serves: Bool) throws -> TestServer {
    let server = try TestServer { $0.servesAsLearner = serves }
    server.member.storeStatus.membership = Membership(
      members: [
        MemberRecord(id: TestMember.id, peerURLs: [], isLearner: true),
        MemberRecord(id: 2, peerURLs: []),
      ], removed: [], versions: .init(clusterVersion: "3.7.0"))
    server.follow(2)
    return server
  }

  @Test(arguments: [true, false])
  func onlyAServingLearnerTakesWritesAndWatches(serves: Bool) throws {
    let server = try makeLearner(serves: serves)
    try server.call(.put, put)
    #expect(try server.takeProposals().count == (serves ? 1 : 0))
    let watch = server.open(.watch).client
    #expect(watch.error == (serves ? nil : EtcdError.learnerUnsupported.message))
  }

  @Test(arguments: [true, false]) func onlyAServingLearnerIsReady(serves: Bool) throws {
    let server = try makeLearner(serves: serves)
    #expect(server.request("/readyz/non_learner").status == (serves ? 200 : 503))
  }

  @Test func itRefusesAWriteBeyondItsQuotaWithoutAnAlarm() throws {
    let server = try makeLearner(serves: true)
    server.member.storeStatus.space.leftBytes = 1
    #expect(try server.call(.put, put).client.error == EtcdError.noSpace.message)
    #expect(server.member.quotaReports == 0)
    #expect(try server.takeProposals().isEmpty)
  }
}
