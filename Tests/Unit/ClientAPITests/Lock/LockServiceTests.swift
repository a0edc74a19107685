import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct LockServiceTests {
  private let server: TestServer

  init() throws { server = try TestServer() }

  private func lock(timeout: Duration? = nil) throws -> (client: TestClient, rpc: ServerCall) {
    let request = V3lockpb_LockRequest.with {
      $0.name = Data("q".utf8)
      $0.lease = 42
    }
    return try server.call(.lock, request, timeout: timeout)
  }

  /// Answers the one proposal that was made.
  private func answerProposal(_ answer: some SwiftProtobuf.Message) throws {
    let proposals = try server.takeProposals()
    try #require(proposals.count == 1)
    try server.answer(proposals[0].id, answer)
  }

  /// Answers a linearizable read.
  private func answerRead(_ answer: Etcdserverpb_TxnResponse) throws {
    for id in server.takeReadIndexes() { server.confirm(id) }
    try server.answer(try #require(server.takeReads().first).read.id, answer)
  }

  private func watchCommands() -> [WatchCommand] {
    server.services.flushPipeline()
    return server.member.takeStoreInputs().flatMap { input -> [WatchCommand] in
      if case .watch(let commands) = input { commands } else { [] }
    }
  }

  /// Puts a call in line behind `q/1`; returns its watch.
  private func waitInLine() throws -> UInt64 {
    try answerProposal(Etcdserverpb_TxnResponse.entered(at: 7, oldest: ("q/1", 3)))
    try answerRead(.line(at: 9, before: ("q/1", 3), own: ("q/2a", 7)))
    let opened = watchCommands().compactMap { command in
      if case .open(let stream, _) = command { stream } else { nil }
    }
    return try #require(opened.first)
  }

  @Test func aFreeLockIsTakenAtOnce() throws {
    let client = try lock().client
    try answerProposal(Etcdserverpb_TxnResponse.entered(at: 7, oldest: ("q/2a", 7)))
    let message = try #require(client.messages.first)
    #expect(try V3lockpb_LockResponse(serializedBytes: message).key == Data("q/2a".utf8))
    #expect(client.status?.isOK == true && server.openRequests == 0)
  }

  @Test func aWaiterHasTheLockWhenTheKeyBeforeItsOwnIsGone() throws {
    let client = try lock().client
    let watch = try waitInLine()
    server.receive(.watch([WatchDelivery(stream: watch, outputs: [.deletion("q/1", at: 10)])]))
    try answerRead(.line(at: 10, before: nil, own: ("q/2a", 7)))
    #expect(client.status?.isOK == true)
  }

  /// A client that has gone must not hold up those behind it.
  @Test func theKeyOfAClientThatHasGoneIsTakenOutOfTheLine() throws {
    let rpc = try lock().rpc
    let watch = try waitInLine()
    server.cancel(rpc)
    let closed = watchCommands().contains { if case .close(watch) = $0 { true } else { false } }
    #expect(closed)
    // It is tried again for as long as it takes.
    for _ in 0..<3 {
      try expectCleanUp()
      server.wait(.seconds(7))
    }
  }

  @Test func aWaiterLeavesTheLineBeforeAShutdownEndsItsCall() throws {
    let client = try lock().client
    _ = try waitInLine()
    server.receive(.shutdown)
    let id = try expectCleanUp()
    #expect(client.status == nil)
    try server.answer(id, Etcdserverpb_TxnResponse())
    #expect(client.status?.code == .unavailable && server.services.concurrency.isIdle)
  }

  @discardableResult private func expectCleanUp(by user: String = "") throws -> UInt64 {
    let (id, envelope, data) = try #require(try server.takeProposals().first)
    let transaction = try Etcdserverpb_TxnRequest(serializedBytes: Bytes(data[envelope.payload]))
    #expect(transaction == .delete(Data("q/2a".utf8), ifModifiedAt: 7))
    #expect(envelope.username == Bytes(user.utf8))
    return id
  }

  @Test func besideOlderMembersALateCleanUpSparesTheFront() throws {
    server.receive(.allMembersRunApus(false))
    let rpc = try lock().rpc
    _ = try waitInLine()
    server.cancel(rpc)
    server.receive(.proposalsReturned(try server.takeProposals().map(\.id)))
    server.wait(.seconds(2))
    server.receive(.proposalsResumed(id: 0))
    let proposals = try server.takeProposals()
    try #require(proposals.count == 1)
    let (_, envelope, data) = proposals[0]
    let retry = try Etcdserverpb_TxnRequest(serializedBytes: Bytes(data[envelope.payload]))
    #expect(retry.failure.first?.requestTxn == .delete(Data("q/2a".utf8), ifModifiedAt: 7))
  }

  @Test func aCleanUpDoesNotNeedTheClientsPermission() throws {
    let rpc = try lock().rpc
    _ = try waitInLine()
    server.enableAuth()
    server.receive(.tick)
    server.cancel(rpc)
    try expectCleanUp(by: "root")
  }

  @Test func aKeyThatIsCreatedAfterTheCallHasTimedOutIsRemoved() throws {
    let client = try lock().client
    let id = try #require(try server.takeProposals().first).id
    server.wait(.seconds(60))
    #expect(client.error != nil)
    try server.answer(id, Etcdserverpb_TxnResponse.entered(at: 7, oldest: ("q/2a", 7)))
    try expectCleanUp()
  }

  @Test func noLockIsGrantedAfterTheDeadline() throws {
    let client = try lock(timeout: .seconds(1)).client
    let id = try #require(try server.takeProposals().first).id
    server.member.now = server.member.now + .seconds(1)
    try server.answer(id, Etcdserverpb_TxnResponse.entered(at: 7, oldest: ("q/2a", 7)))
    #expect(client.status?.code == .deadlineExceeded)
    try expectCleanUp()
  }

  @Test func aDeadlineEndsTheWait() throws {
    let client = try lock(timeout: .seconds(1)).client
    _ = try waitInLine()
    server.wait(.seconds(1))
    #expect(client.status?.code == .deadlineExceeded)
  }

  @Test func aLockWithoutSpaceFailsOnceTheAlarmIsRaised() throws {
    let full = try TestServer()
    full.member.storeStatus.space.leftBytes = 0
    let request = V3lockpb_LockRequest.with { $0.name = Data("q".utf8) }
    let client = try full.call(.lock, request).client
    #expect(client.status == nil && full.member.quotaReports == 1)
    full.receive(.spaceAlarmSettled)
    #expect(client.error == "etcdserver: mvcc: database space exceeded")
    #expect(client.status?.code == .unknown)
  }

  @Test func unlockDeletesTheKey() throws {
    let client = try server.call(
      .unlock, V3lockpb_UnlockRequest.with { $0.key = Data("q/2a".utf8) }
    ).client
    try answerProposal(Etcdserverpb_TxnResponse.with { $0.succeeded = true })
    #expect(client.status?.isOK == true)
  }
}
