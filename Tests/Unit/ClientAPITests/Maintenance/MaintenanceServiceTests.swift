import ApusBase
import ApusCompatibility
import ApusHTTP
import EtcdAPI
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct MaintenanceServiceTests {
  private let server: TestServer

  init() throws { server = try TestServer() }

  @Test func statusTellsOfAlarmsAndOfAMissingLeader() throws {
    server.follow(0)
    server.member.storeStatus.alarms = [AlarmSet.Alarm(member: 1, kind: .nospace)]
    let client = try server.call(.status, Etcdserverpb_StatusRequest()).client
    let message = try #require(client.messages.first)
    let status = try Etcdserverpb_StatusResponse(serializedBytes: message)
    #expect(status.errors == ["etcdserver: no leader", "memberID:1 alarm:NOSPACE "])
    #expect(status.raftAppliedIndex == 10 && status.header.revision == 7 && status.dbSize == 1000)
  }

  @Test func defragmentationMayTakeLong() throws {
    let client = try server.call(.defragment, Etcdserverpb_DefragmentRequest()).client
    let ids = server.member.takeStoreInputs().compactMap { input in
      if case .defragment(let id) = input { id } else { nil }
    }
    try #require(ids.count == 1)
    server.wait(.seconds(600))
    #expect(client.status == nil)
    server.succeed(ids[0])
    #expect(client.status?.isOK == true)
  }

  /// Such an entry would end members of etcd before 3.6.
  @Test(arguments: [true, false]) func unknownAlarmsStayOutOfTheLog(hasOldMembers: Bool) throws {
    server.member.storeStatus.rules = hasOldMembers ? Release(3, 5).behaviour : .complete
    let request = Etcdserverpb_AlarmRequest.with {
      $0.action = .activate
      $0.alarm = .UNRECOGNIZED(7)
    }
    let client = try server.call(.alarm, request).client
    #expect((client.error == nil) != hasOldMembers)
    #expect(try server.takeProposals().count == (hasOldMembers ? 0 : 1))
  }

  // MARK: - Leadership

  private func move(to target: MemberID) throws -> TestClient {
    try server.call(.moveLeader, Etcdserverpb_MoveLeaderRequest.with { $0.targetID = target })
      .client
  }

  @Test func theCallEndsWhenTheOtherMemberLeads() throws {
    server.join(2, 3)
    let client = try move(to: 3)
    #expect(server.takeRaftRequests() == [.transfer(3)])
    server.follow(2)
    #expect(client.status == nil)
    server.follow(3)
    #expect(client.status?.isOK == true)
  }

  @Test func leadershipGoesToVotersOnly() throws {
    server.join(2, learners: [3])
    for target in [3, 4] as [MemberID] {
      #expect(try move(to: target).error == EtcdError.badLeaderTransferee.message)
    }
    #expect(try move(to: TestMember.id).status?.isOK == true)
    let client = try move(to: 2)
    server.wait(.seconds(7))
    #expect(client.error == EtcdError.leaderTransferTimeout.message)
    server.follow(2)
    #expect(try move(to: 3).error == "etcdserver: not leader")
  }

  // MARK: - Snapshots

  private func streamed() -> [String] {
    server.member.takeStreamerInputs().map { input in
      switch input {
      case .open: "open"
      case .next: "next"
      case .close: "close"
      }
    }
  }

  private func exported() throws -> (client: TestClient, rpc: ServerCall, id: UInt64) {
    let (client, rpc) = try server.call(.snapshot, Etcdserverpb_SnapshotRequest())
    let ids = server.member.takeStoreInputs().compactMap { input in
      if case .exportSnapshot(let id) = input { id } else { nil }
    }
    let id = try #require(ids.first)
    server.receive(.exported(id: id, .success(try TestSnapshot.make())))
    #expect(streamed() == ["open", "next"])
    return (client, rpc, id)
  }

  @Test func aSnapshotIsReadAsFastAsItsClientTakesIt() throws {
    let (client, rpc, id) = try exported()
    server.receive(.chunks(id: id, [[1], [2]], isLast: false))
    #expect(streamed() == ["next"])
    client.queuedBytes = 1 << 20
    server.receive(.chunks(id: id, [[3]], isLast: false))
    #expect(streamed().isEmpty)
    client.queuedBytes = 0
    server.services.becameWritable(rpc)
    #expect(streamed() == ["next"])
    server.receive(.chunks(id: id, [[4]], isLast: true))
    #expect(client.messages == [[1], [2], [3], [4]])
    #expect(client.status?.isOK == true)
    #expect(streamed().isEmpty && server.openRequests == 0)
  }

  @Test func aSnapshotThatNobodyWaitsForIsClosed() throws {
    let (_, rpc, id) = try exported()
    server.cancel(rpc)
    #expect(streamed() == ["close"])
    server.receive(.chunks(id: id, [[1]], isLast: false))
    #expect(streamed().isEmpty && server.openRequests == 0)
  }

  @Test func aSnapshotThatCannotBeReadFails() throws {
    let (client, _, id) = try exported()
    server.fail(id, EtcdError(.unknown, "input/output error"))
    #expect(client.error == "input/output error")
  }
}
