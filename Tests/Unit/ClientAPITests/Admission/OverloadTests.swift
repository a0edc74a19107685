import ApusBase
import ApusHTTP
import ApusScheduling
import EtcdAPI
import FoundationEssentials
import RaftActor
import StoreActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI

/// A member that applies one write every 50 ms.
@Suite struct OverloadTests {
  private let server: TestServer
  private let request = Etcdserverpb_PutRequest.with { $0.key = Data([1]) }

  init() throws { server = try TestServer { $0.writeWindowBytes = 1 } }

  private func put(_ count: Int, timeout: Duration = .seconds(2)) throws -> [TestClient] {
    try (0..<count).map { _ in try server.call(.put, request, timeout: timeout).client }
  }

  /// - Returns: how many writes were applied.
  @discardableResult
  private func sync(taking time: Duration = .milliseconds(50)) throws -> Int {
    let ids = try server.takeProposals().map(\.id)
    server.member.now = server.member.now + time
    for id in ids { try server.answer(id, Etcdserverpb_PutResponse()) }
    server.receive(.tick)
    return ids.count
  }

  private func overload() throws -> (clients: [TestClient], applied: Int) {
    var (clients, applied): ([TestClient], Int) = ([], 0)
    for _ in 0..<200 {
      clients += try put(2)
      applied += try sync()
    }
    return (clients, applied)
  }

  private func areServed(_ clients: [TestClient]) throws -> Bool {
    while try sync() > 0 {}
    return clients.allSatisfy { $0.status?.isOK == true }
  }

  @Test func aBurstThatJustFitsIsServed() throws { #expect(try areServed(put(39))) }

  @Test func aCancellationDoesNotGetABurstRefused() throws {
    let (burst, cancelled) = (try put(35), try server.call(.put, request, timeout: .seconds(2)).rpc)
    for _ in 0..<22 { try sync() }
    server.cancel(cancelled)
    #expect(try areServed(burst))
  }

  @Test func aStallIsNoReasonToRefuse() throws {
    let before = try put(5)
    try sync(taking: .milliseconds(1_600))
    #expect(try areServed(before + put(30)))
  }

  @Test func aHastyWriteDoesNotGetPatientOnesRefused() throws {
    var patient = try put(5)
    let hasty = try put(1, timeout: .milliseconds(200))
    patient += try put(10)
    for _ in 0..<7 { try sync() }
    #expect(hasty[0].error != nil)
    #expect(try areServed(patient + put(25)))
  }

  @Test func theExcessIsRefusedAndNeverApplied() throws {
    let (clients, applied) = try overload()
    #expect(applied == 200 && clients.count { $0.status?.isOK == true } == applied)
    #expect(Set(clients.compactMap(\.error)) == [EtcdError.tooManyRequests.message])
    for _ in 0..<30 { try sync() }
    #expect(server.pipeline.member.settings.memory.queued.used == 0)
    #expect(try areServed(put(39)))
  }

  /// Their requests were delayed on the way, so they give up before the deadline that the member sees.
  @Test(arguments: [1, 1_000] as [UInt64]) func clientsThatGiveUpEarlyAreServed(connections: UInt64)
    throws
  {
    var calls: [(client: TestClient, rpc: ServerCall)] = []
    for number in 0..<400 {
      let call = server.open(.put, timeout: .seconds(2))
      (call.rpc.userData as? Call)?.connectionNumber = UInt64(number) % connections + 1
      try server.send(request, to: call.rpc)
      calls.append(call)
      if number >= 70 { server.cancel(calls[number - 70].rpc) }
      if number.isMultiple(of: 2) { try sync() }
    }
    #expect(calls.count { $0.client.status?.isOK == true } >= 190)
  }

  @Test func urgentWritesPass() throws {
    _ = try overload()
    _ = try server.takeProposals()
    try server.call(.leaseGrant, Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 5 })
    try server.call(.leaseRevoke, Etcdserverpb_LeaseRevokeRequest.with { $0.id = 5 })
    try server.call(.compact, Etcdserverpb_CompactionRequest())
    #expect(
      try server.takeProposals().map(\.envelope.kind) == [.leaseGrant, .leaseRevoke, .compaction])
  }

  @Test func anUnlockPassesAFullStore() throws {
    server.member.storeStatus.isWriteBufferFull = true
    try server.call(.unlock, V3lockpb_UnlockRequest.with { $0.key = Data([1]) })
    #expect(try server.takeProposals().count == 1)
  }

  @Test func aFloodOfGrantsWaitsAndDelaysNoCompaction() throws {
    for _ in 0..<500 {
      try server.call(.leaseGrant, Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 5 })
    }
    #expect(try server.takeProposals().count == 129)
    try server.call(.compact, Etcdserverpb_CompactionRequest())
    #expect(try server.takeProposals().count == 1)
  }

  @Test func aCancelledWriteReturnsItsMemoryAndIsNotProposed() throws {
    _ = try put(1)
    let used = server.pipeline.member.settings.memory.queued.used
    server.cancel(try server.call(.put, request).rpc)
    #expect(server.pipeline.member.settings.memory.queued.used == used)
    #expect(try sync() + sync() == 1)
  }

  @Test func writesWaitWhileTheStoresBufferIsFull() throws {
    server.member.storeStatus.isWriteBufferFull = true
    let clients = try put(2)
    #expect(try sync() == 0)
    server.member.storeStatus.isWriteBufferFull = false
    server.receive(.tick)
    #expect(try areServed(clients))
  }

  @Test func writesWaitOnlyForAnApplyLagThatLasts() throws {
    server.member.raftStatus.commit = 20_000
    #expect(try areServed(put(1)), "it may be one large batch")
    server.wait(Limits.applyLagPatience)
    let clients = try put(1)
    #expect(try sync() == 0)
    server.member.storeStatus.applied = 15_000
    server.receive(.tick)
    #expect(try areServed(clients))
  }

  @Test(arguments: [false, true]) func aReadTimesOutOnlyIfItCannotBegin(isApplied: Bool) throws {
    let client = try server.call(.range, Etcdserverpb_RangeRequest.with { $0.key = Data([1]) })
      .client
    server.confirm(try #require(server.takeReadIndexes().first), at: 11)
    if isApplied { server.member.storeStatus.applied = 11 }
    server.wait(.seconds(7))
    #expect(client.error == (isApplied ? nil : EtcdError.timeout.message))
  }

  @Test func aWriteThatFindsNoTurnGetsTheTimeoutOfEtcd() throws {
    server.member.storeStatus.isWriteBufferFull = true
    let clients = try put(2)
    for _ in 0..<40 { #expect(try sync() == 0) }
    #expect(clients.allSatisfy { $0.error == EtcdError.timeout.message })
  }
}
