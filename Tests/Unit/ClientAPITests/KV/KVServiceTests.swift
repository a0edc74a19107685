import ApusBase
import ApusHTTP
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct KVServiceTests {
  private func put(_ key: String, _ value: String = "v") -> Etcdserverpb_PutRequest {
    .with {
      $0.key = Data(key.utf8)
      $0.value = Data(value.utf8)
    }
  }

  private func range(_ key: String, to end: String = "", serializable: Bool = false)
    -> Etcdserverpb_RangeRequest
  {
    .with {
      $0.key = Data(key.utf8)
      $0.rangeEnd = Data(end.utf8)
      $0.serializable = serializable
    }
  }

  // MARK: - Puts

  @Test func putBecomesAnEntryAndIsAnswered() throws {
    let server = try TestServer()
    let (client, _) = try server.call(.put, put("a"))
    let proposals = try server.takeProposals()
    try #require(proposals.count == 1)
    #expect(proposals[0].envelope.kind == .put)
    #expect(
      try Etcdserverpb_PutRequest(
        serializedBytes: Bytes(proposals[0].data[proposals[0].envelope.payload])) == put("a"))
    #expect(client.status == nil)

    let answer = Etcdserverpb_PutResponse.with { $0.header.revision = 8 }
    try server.answer(proposals[0].id, answer)
    #expect(
      try client.messages.map { try Etcdserverpb_PutResponse(serializedBytes: $0) } == [answer])
    #expect(client.status?.isOK == true)
    #expect(server.openRequests == 0)
  }

  @Test func putsOfOneTurnAreOneBatch() throws {
    let server = try TestServer()
    for key in ["a", "b", "c"] { try server.call(.put, put(key)) }
    server.services.flushPipeline()
    #expect(server.member.takeRaftInputs().count == 1)
  }

  @Test func badPutsAreRefusedInEtcdsWords() throws {
    let server = try TestServer()
    #expect(try server.call(.put, put("")).client.error == "etcdserver: key is not provided")
    let large = put("a", String(repeating: "x", count: 1000))
    #expect(try server.call(.put, large).client.error == "etcdserver: request is too large")
    #expect(try server.takeProposals().isEmpty)
  }

  @Test func writesInFlightDelayAPutButRaiseNoAlarm() throws {
    let server = try TestServer { $0.maxRequestBytes = 100_000 }
    server.member.storeStatus.space.leftBytes = 15_000
    for _ in 0..<3 { try server.call(.put, put("a", String(repeating: "x", count: 10_000))) }
    let proposals = try server.takeProposals()
    try #require(proposals.count == 2)
    try server.answer(proposals[0].id, Etcdserverpb_PutResponse())
    #expect(try server.takeProposals().count == 1)
    #expect(server.member.quotaReports == 0)
  }

  @Test func putBeyondTheQuotaFailsOnceTheAlarmIsRaised() throws {
    let server = try TestServer()
    server.member.storeStatus.space.leftBytes = 100
    let (client, _) = try server.call(.put, put("a", String(repeating: "x", count: 200)))
    #expect(client.status == nil)
    #expect(server.member.quotaReports == 1)
    server.receive(.spaceAlarmSettled)
    #expect(client.error == "etcdserver: mvcc: database space exceeded")
    #expect(try server.takeProposals().isEmpty)
  }

  @Test(arguments: [true, false])
  func putUnderTheAlarmLooksWhetherItIsStillInForce(isStillInForce: Bool) throws {
    let server = try TestServer()
    server.member.storeStatus.alarms = [AlarmSet.Alarm(member: 1, kind: .nospace)]
    let (client, _) = try server.call(.put, put("a"))
    let rounds = server.takeReadIndexes()
    try #require(rounds.count == 1)
    server.confirm(rounds[0])
    if !isStillInForce { server.member.storeStatus.alarms = [] }
    let read = try #require(server.takeReads().first)
    server.receive(.replies([StoreReply(id: read.read.id, outcome: .message([]))]))
    #expect(try server.takeProposals().count == (isStillInForce ? 0 : 1))
    #expect(
      client.error == (isStillInForce ? "etcdserver: mvcc: database space exceeded" : nil))
  }

  // MARK: - What goes wrong

  @Test func writeThatIsNotDecidedTimesOut() throws {
    let server = try TestServer()
    let (client, _) = try server.call(.put, put("a"))
    server.wait(.seconds(6))
    #expect(client.status == nil)
    server.wait(.seconds(1))
    #expect(client.error == "etcdserver: request timed out")
    #expect(client.status?.code == .unavailable)
  }

  /// A client takes DEADLINE_EXCEEDED as leave to send again, and the put may have been applied.
  @Test func clientsDeadlineEndsAWriteWithAnUnknownOutcome() throws {
    let server = try TestServer()
    let write = try server.call(.put, put("a"), timeout: .seconds(1)).client
    let read = try server.call(.range, range("a"), timeout: .seconds(1)).client
    #expect(try server.takeProposals().count == 1)
    server.wait(.seconds(1))
    #expect(write.error == "etcdserver: request timed out")
    #expect(read.status?.code == .deadlineExceeded)
    #expect(
      server.openRequests == 1, "the write is in the log, and keeps its window")
    server.wait(.seconds(6))
    #expect(server.openRequests == 0)
  }

  @Test func droppedProposalsFail() throws {
    let server = try TestServer()
    let clients = try (0..<2).map { _ in try server.call(.put, put("a")).client }
    let ids = try server.takeProposals().map(\.id)
    server.receive(.proposalsDropped([ids[0]], .overloaded))
    server.receive(.proposalsDropped([ids[1]], .noLeader))
    #expect(
      clients.map(\.error) == ["etcdserver: too many requests", "etcdserver: request timed out"])
  }

  @Test func nobodyHearsTheAnswerForAClientThatHasGone() throws {
    let server = try TestServer()
    let (client, rpc) = try server.call(.put, put("a"))
    let id = try #require(try server.takeProposals().first).id
    server.cancel(rpc)
    try server.answer(id, Etcdserverpb_PutResponse())
    #expect(client.messages.isEmpty)
    #expect(server.openRequests == 0)
  }

  // MARK: - Reads

  @Test func serializableRangeDoesNotAskRaft() throws {
    let server = try TestServer()
    try server.call(.range, range("a", serializable: true))
    #expect(server.takeReads().map(\.atLeast) == [0])
    #expect(server.takeReadIndexes().isEmpty)
  }

  @Test func linearizableRangesOfATurnShareOneRound() throws {
    let server = try TestServer()
    let client = try server.call(.range, range("a")).client
    try server.call(.range, range("b"))
    let rounds = server.takeReadIndexes()
    #expect(rounds.count == 1)
    #expect(server.takeReads().isEmpty)
    server.confirm(rounds[0], at: 12)
    let reads = server.takeReads()
    #expect(reads.map(\.atLeast) == [12, 12])
    try server.answer(reads[0].read.id, Etcdserverpb_RangeResponse.with { $0.count = 1 })
    #expect(client.status?.isOK == true)
  }

  @Test(arguments: [false, true]) func storeGivesUpALongRangeWhenItsClientGoes(isInTxn: Bool) throws
  {
    let server = try TestServer()
    let request = range("a", to: "z", serializable: true)
    let (_, rpc) =
      try isInTxn
      ? server.call(.txn, txn(.with { $0.requestRange = request })) : server.call(.range, request)
    let id = try #require(server.takeReads().first).read.id
    server.cancel(rpc)
    let given = server.member.takeStoreInputs().compactMap { input in
      if case .endRead(let id) = input { id } else { nil }
    }
    #expect(given == [id])
  }

  @Test func rangeStreamReadsOnAsItsClientTakesTheParts() throws {
    let server = try TestServer()
    let (client, rpc) = try server.call(.rangeStream, range("a", to: "z", serializable: true))
    let id = try #require(server.takeReads().first).read.id
    func continued() -> Int {
      server.member.takeStoreInputs().count { input in
        if case .continueRead(id) = input { true } else { false }
      }
    }
    server.receive(.pieces(AnswerPieces(id: id, pieces: [[1]])))
    #expect(continued() == 1)
    client.queuedBytes = 1 << 20
    server.receive(.pieces(AnswerPieces(id: id, pieces: [[2]])))
    #expect(continued() == 0)
    client.queuedBytes = 0
    server.services.becameWritable(rpc)
    #expect(continued() == 1)
    server.receive(.pieces(AnswerPieces(id: id, pieces: [[3]], isLast: true)))
    #expect(client.messages == [[1], [2], [3]])
    #expect(client.status?.isOK == true)
  }

  @Test func anAnswerBeyondTheLimitIsRefusedAndReadNoFurther() throws {
    let server = try TestServer()
    let (client, _) = try server.call(.range, range("a", to: "z", serializable: true))
    let id = try #require(server.takeReads().first).read.id
    server.receive(.pieces(AnswerPieces(id: id, announces: 1 << 31, pieces: [[1]])))
    #expect(client.status?.code == .resourceExhausted && client.messages.isEmpty)
    let inputs = server.member.takeStoreInputs()
    #expect(inputs.map { if case .endRead(id) = $0 { true } else { false } } == [true])
  }

  // MARK: - Transactions

  private func txn(_ operations: Etcdserverpb_RequestOp...) -> Etcdserverpb_TxnRequest {
    .with { $0.success = operations }
  }

  @Test func onlyTransactionsThatWriteGoIntoTheLog() throws {
    let server = try TestServer()
    let read = Etcdserverpb_RequestOp.with { $0.requestRange = range("a", serializable: true) }
    let write = Etcdserverpb_RequestOp.with { $0.requestPut = put("a") }
    try server.call(.txn, txn(read))
    #expect(server.takeReads().count == 1)
    try server.call(.txn, txn(read, write))
    #expect(try server.takeProposals().map(\.envelope.kind) == [.txn])
    #expect(server.takeReads().isEmpty)
    #expect(
      try server.call(.txn, txn(read, read, read, read)).client.error
        == "etcdserver: too many operations in txn request")
  }
}
