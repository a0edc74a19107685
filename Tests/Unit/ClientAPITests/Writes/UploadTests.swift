import ApusBase
import ApusHTTP
import ApusScheduling
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import ApusClientAPI

/// A member that grants 16 MiB at a time.
@Suite struct UploadTests {
  private let server: TestServer

  init() throws { server = try TestServer { $0.memory = MemoryBudget(bytes: 64 << 20) } }

  private func announce(_ bytes: Int, on connection: UInt64, timeout: Duration? = nil) throws
    -> Call
  {
    let call = try #require(server.open(.put, timeout: timeout).rpc.userData as? Call)
    call.connectionNumber = connection
    server.pipeline.writes.queue.announced(call, bytes: bytes)
    server.services.flushPipeline()
    return call
  }

  @Test func aConnectionGetsItsGrantsInOrderAndLeavesSomeToOthers() throws {
    let calls = try (0..<6).map { _ in try announce(4 << 20, on: 1) }
    var granted: [Int] { calls.indices.filter { calls[$0].upload != nil } }
    #expect(granted == [0, 1, 2])
    for number in [3, 0] { server.cancel(calls[number].rpc) }
    server.services.flushPipeline()
    #expect(granted == [1, 2, 4])
    let other = try announce(1 << 20, on: 2)
    #expect(other.upload != nil)
    for call in calls + [other] { server.cancel(call.rpc) }
    #expect(server.pipeline.member.settings.memory.uploads.used == 0 && server.openRequests == 0)
  }

  @Test func silentClientsDelayNoSmallWriteAndLoseTheirGrants() throws {
    for connection: UInt64 in 1...4 { _ = try announce(4 << 20, on: connection) }
    let (small, large) = (try announce(20_000, on: 5), try announce(1 << 20, on: 6))
    #expect(small.upload != nil && large.upload == nil)
    server.wait(Limits.slowClientPatience)
    #expect(large.upload != nil)
  }

  @Test func ifGrantedUploadsGetNoBytesTheOthersAreGrantedOrRefused() throws {
    let calls = try (0..<20).map { _ in try announce(4 << 20, on: 1) }
    func counts(after seconds: Double) -> [Int] {
      server.wait(.seconds(seconds))
      return [calls.count { $0.upload != nil }, calls.count(where: \.isOver)]
    }
    #expect([0, 0.9, 0.1, 4, 1].map(counts) == [[3, 0], [3, 0], [18, 0], [18, 0], [18, 2]])
    let memory = server.pipeline.member.settings.memory
    try server.send(Etcdserverpb_PutRequest.with { $0.key = Data([1]) }, to: calls[3].rpc)
    #expect(try server.takeProposals().count == 1 && memory.requests.used == 0)
    for call in calls { server.cancel(call.rpc) }
    #expect(memory.overflow.used == 0)
  }

  @Test func aSilentSenderKeepsTheOverflowOnlyUntilAnotherNeedsIt() throws {
    let paused = try (0..<18).map { _ in try announce(4 << 20, on: 1) }
    for _ in 0..<10 { server.wait(.seconds(1)) }
    #expect(paused.allSatisfy { !$0.isOver })
    let proxied = try (0..<10).map { _ in try announce(4 << 20, on: 2) }
    for _ in 0..<4 { server.wait(.seconds(1)) }
    #expect(proxied.allSatisfy { $0.upload != nil } && paused.count(where: \.isOver) == 15)
  }

  @Test func aRequestThatWaitsForTheDiskKeepsItsGrant() throws {
    let call = try announce(1 << 20, on: 1)
    try server.send(Etcdserverpb_PutRequest.with { $0.key = Data([1]) }, to: call.rpc)
    server.wait(.seconds(6))
    #expect(server.pipeline.member.settings.memory.uploads.used > 1 << 20)
  }

  @Test func onlyItsClientsDeadlineEndsAnUpload() throws {
    let (hasty, patient) = (
      try announce(1 << 20, on: 1, timeout: .seconds(2)), try announce(1 << 20, on: 2)
    )
    server.wait(.seconds(60))
    #expect(hasty.isOver && !patient.isOver)
  }
}
