import ApusBase
import ApusHTTP
import ApusObservability
import ApusScheduling
import EtcdAPI
import FoundationEssentials
import RaftActor
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

/// A server with two users that lets 2,000 bytes into the log at a time, or as many as a test says.
@Suite struct WriteAdmissionTests {
  private let server: TestServer

  init() throws { try self.init(windowBytes: 2_000) }

  private init(windowBytes: Int?) throws {
    server = try TestServer { ($0.writeWindowBytes, $0.maxRequestBytes) = (windowBytes, 4 << 20) }
    server.enableAuth()
    for user in ["root", "ann"] as [AuthName] {
      server.services.auth.tokens.apply(
        .assigned(letters: user.text, index: 3, user: user), now: server.member.now)
    }
  }

  private func put(_ key: String, of user: String, byteCount: Int = 500) throws -> TestClient {
    let request = Etcdserverpb_PutRequest.with {
      $0.key = Data(key.utf8)
      $0.value = Data(repeating: 7, count: byteCount)
    }
    return try server.call(.put, request, fields: [HTTPField("token", "\(user).3")]).client
  }

  /// The keys that go into the log now. All of them are answered.
  private func nextKeys() throws -> [String] {
    try server.takeProposals().map { id, envelope, data in
      try server.answer(id, Etcdserverpb_PutResponse())
      let put = try Etcdserverpb_PutRequest(serializedBytes: Bytes(data[envelope.payload]))
      return String(decoding: put.key, as: UTF8.self)
    }
  }

  @Test func whatIsTooMuchWaitsAndTakesTurns() throws {
    let large = try (0..<40).map { try put("large\($0)", of: "root") }
    let small = try put("small", of: "ann", byteCount: 10)
    #expect(try nextKeys() == ["large0", "large1", "large2", "large3"])
    #expect(large.filter { $0.status != nil }.count == 4)
    var rounds = 1
    while small.status == nil, rounds < 20 {
      #expect((1...5).contains(try nextKeys().count))
      rounds += 1
    }
    #expect(rounds <= 4)
    while try !nextKeys().isEmpty {}
    #expect(large.allSatisfy { $0.status?.isOK == true })
    let metrics = String(decoding: server.pipeline.member.metrics.render(), as: UTF8.self)
    #expect(metrics.contains("apus_client_held_writes_total{client=\"user:root\"} 36"))
    #expect(metrics.contains("apus_client_held_writes_total{client=\"user:ann\"} 1"))
  }

  private func puts(_ count: Int, of user: String) throws {
    for number in 0..<count { _ = try put("\(user)\(number)", of: user, byteCount: 10) }
  }

  @Test func aClientFillsTheWindowOnlyWhileNobodyElseAsks() throws {
    let test = try Self(windowBytes: 2 << 20)
    try test.puts(300, of: "root")
    #expect(try test.nextKeys().count == 300)

    _ = try test.server.call(
      .range, Etcdserverpb_RangeRequest.with { $0.key = Data([1]) },
      fields: [HTTPField("token", "ann.3")])
    try test.puts(300, of: "root")
    try test.puts(1, of: "ann")
    #expect(try test.nextKeys() == (0..<128).map { "root\($0)" } + ["ann0"])
    #expect(try test.nextKeys() == (128..<256).map { "root\($0)" })
    try test.puts(200, of: "root")
    test.server.wait(.seconds(1))
    #expect(try test.nextKeys() == (Array(256..<300) + Array(0..<200)).map { "root\($0)" })
  }

  @Test func eachOperationOfATransactionCounts() throws {
    let test = try Self(windowBytes: 3 * Limits.operationCost)
    let txn = Etcdserverpb_TxnRequest.with {
      $0.success = (1...3).map { key in .with { $0.requestPut.key = Data([key]) } }
    }
    for _ in 0..<5 { try test.server.call(.txn, txn, fields: [HTTPField("token", "root.3")]) }
    #expect(try test.server.takeProposals().count == 2)
  }

  /// Two clients are active, so a fixed window would admit 128 writes per round trip.
  @Test func distanceDoesNotCapThroughput() throws {
    let test = try Self(windowBytes: nil)
    try test.puts(1, of: "ann")
    try test.puts(2_000, of: "root")
    var admitted: [Int] = []
    while case let ids = try test.server.takeProposals().map(\.id), !ids.isEmpty {
      admitted.append(ids.count)
      test.server.member.now = test.server.member.now + .milliseconds(60)
      for id in ids { try test.server.answer(id, Etcdserverpb_PutResponse()) }
    }
    #expect(admitted.first == 129 && admitted.reduce(0, +) == 2_001 && admitted.count <= 5)
  }

  @Test func aSmallWritePassesAFullWindow() throws {
    let test = try Self(windowBytes: nil)
    for key in ["large", "queued"] { _ = try test.put(key, of: "root", byteCount: 3 << 20) }
    _ = try test.put("small", of: "ann")
    #expect(try test.nextKeys() == ["large", "small"])
    #expect(try test.nextKeys() == ["queued"])
  }

  @Test func smallWritesThatHadToWaitStillPassAFullWindow() throws {
    let test = try Self(windowBytes: nil)
    for key in ["large", "queued"] { _ = try test.put(key, of: "root", byteCount: 3 << 20) }
    #expect(try test.server.takeProposals().count == 1)
    try test.puts(130, of: "ann")
    #expect(try test.nextKeys().count == 128)
    test.server.receive(.tick)
    _ = try test.put("later", of: "ann")
    #expect(try test.nextKeys() == ["ann128", "ann129", "later"])
  }

  @Test func aBurstSharesOneSyncOfASlowDisk() throws {
    let test = try Self(windowBytes: nil)
    try test.puts(1, of: "ann")
    let first = try #require(try test.server.takeProposals().first)
    test.server.member.now = test.server.member.now + .milliseconds(500)
    try test.server.answer(first.id, Etcdserverpb_PutResponse())
    for number in 0..<20 { _ = try test.put("\(number)", of: "root", byteCount: 500_000) }
    #expect(try test.server.takeProposals().count == 20)
    test.server.member.now = test.server.member.now + .seconds(1)
    _ = try test.put("overdue", of: "root", byteCount: 500_000)
    #expect(try test.server.takeProposals().isEmpty)
  }

  @Test func aBurstPassesTheWindowOnlyAsFastAsTheLinksCarryIt() throws {
    let test = try Self(windowBytes: nil)
    test.server.join(2, 3)
    try test.puts(1, of: "ann")
    let first = try #require(try test.server.takeProposals().first)
    test.server.member.now = test.server.member.now + .milliseconds(500)
    try test.server.answer(first.id, Etcdserverpb_PutResponse())
    for number in 0..<20 { _ = try test.put("\(number)", of: "root", byteCount: 600_000) }
    #expect((1...2).contains(try test.server.takeProposals().count))
    test.server.receive(.linksCongested(true))
    try test.puts(1, of: "ann")
    #expect(try test.server.takeProposals().count == 1)
    test.server.receive(.linksCongested(false))
    #expect((1...2).contains(try test.server.takeProposals().count))
  }

  @Test func aClientsQueueLeavesMemoryForOthers() throws {
    let server = try TestServer {
      ($0.writeWindowBytes, $0.memory) = (1, MemoryBudget(bytes: 400_000))
    }
    let request = Etcdserverpb_PutRequest.with {
      ($0.key, $0.value) = (Data([1]), Data(count: 900))
    }
    let clients = try (0..<100).map { _ in try server.call(.put, request).client }
    server.services.flushPipeline()
    #expect(clients.contains { $0.error == EtcdError.tooManyRequests.message })
    #expect((10_000...50_000).contains(server.pipeline.member.settings.memory.queued.available))
  }

  @Test func aWriteThatFailsGivesItsShareBack() throws {
    try puts(1, of: "ann")
    try puts(2, of: "root")
    let ids = try server.takeProposals().map(\.id)
    #expect(ids.count == 2)
    server.receive(.proposalsDropped(ids, .overloaded))
    #expect(try nextKeys() == ["root1"])
  }

  @Test(arguments: [2, 3] as [MemberID])
  func writesLostWithALeaderGiveTheirWindowBack(next: MemberID) throws {
    server.follow(2)
    let clients = try (0..<12).map { try put("key\($0)", of: "root") }
    let lost = try server.takeProposals().map(\.id)
    #expect(lost.count == 4)
    server.receive(.softState(.init(role: .follower, leader: next, term: 4)))
    #expect(try server.takeProposals().count == 4)
    // One was committed after all. It must not return its window a second time.
    try server.answer(lost[0], Etcdserverpb_PutResponse())
    #expect(clients[0].status?.isOK == true)
    #expect(try server.takeProposals().isEmpty)
  }

  @Test func aClientsShareComesBackWithANewLeader() throws {
    let test = try Self(windowBytes: 2 << 20)
    try test.puts(1, of: "ann")
    try test.puts(200, of: "root")
    #expect(try test.server.takeProposals().count == 129)
    test.server.follow(2)
    #expect(try test.server.takeProposals().count == 72)
  }

  @Test func writesLostUnderOneLeaderGiveTheirWindowBack() throws {
    for number in 0..<6 { _ = try put("key\(number)", of: "root") }
    #expect(try server.takeProposals().count == 4)
    server.wait(.milliseconds(900))
    #expect(try server.takeProposals().isEmpty)
    server.wait(.milliseconds(100))
    #expect(try nextKeys() == ["key4", "key5"])
  }

  @Test func whatHasTakenTooLongDoesNotGetIntoTheLog() throws {
    let clients = try (0..<6).map { try put("key\($0)", of: "root") }
    #expect(try server.takeProposals().count == 4)
    server.wait(.seconds(7))
    #expect(clients.allSatisfy { $0.error == EtcdError.timeout.message })
    #expect(try server.takeProposals().isEmpty)
    #expect(server.openRequests == 0 && server.pipeline.member.settings.memory.queued.used == 0)
    _ = try put("next", of: "root")
    #expect(try nextKeys() == ["next"])
  }
}
