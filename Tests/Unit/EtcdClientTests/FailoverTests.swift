import ApusActors
import ApusBase
import ApusHTTP
import ApusTestSupport
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Synchronization
import Testing

@testable import EtcdClient

/// A member whose health a test switches. Responses carry its number as their revision.
private final class FakeMember: Sendable {
  enum Health { case good, silent, leaderless }

  let health = Mutex(Health.good)
  let number: Int64
  let clientURLs = Mutex<[String]>([])

  init(_ number: Int64) { self.number = number }

  func serve(port: UInt16 = 0, streamsMax: Int? = nil) throws -> FakeServer {
    try FakeServer(port: port, streamsMax: streamsMax) { _, call, message in
      switch self.health.withLock({ $0 }) {
      case .good: self.answer(call, message)
      case .silent: break
      case .leaderless: call.finish(GRPCStatus(.unavailable, EtcdError.noLeader.message))
      }
    }
  }

  private func answer(_ call: ServerCall, _ message: [UInt8]) {
    switch call.path {
    case "/etcdserverpb.Watch/Watch":
      let start = (try? Etcdserverpb_WatchRequest(serializedBytes: message))?.createRequest
      call.send(message: Etcdserverpb_WatchResponse.with { $0.created = true }.payload)
      var event = Mvccpb_Event()
      event.kv.modRevision = start?.startRevision ?? 0
      event.kv.version = number
      call.send(message: Etcdserverpb_WatchResponse.with { $0.events = [event] }.payload)
    case "/etcdserverpb.Cluster/MemberList":
      var response = Etcdserverpb_MemberListResponse()
      response.members = clientURLs.withLock { $0 }.map { url in .with { $0.clientUrls = [url] } }
      call.reply(message: response.payload)
    default:
      call.reply(message: Etcdserverpb_PutResponse.with { $0.header.revision = number }.payload)
    }
  }
}

/// Two members, and a client that is connected to both.
private final class Pair: Sendable {
  let members: [FakeMember]
  let servers: [FakeServer]
  let client: EtcdClient

  init(_ change: (inout EtcdClient.Configuration) -> Void = { _ in }) async throws {
    var configuration = EtcdClient.Configuration()
    configuration.requestTimeout = .seconds(20)
    configuration.healthCheckInterval = .milliseconds(200)
    change(&configuration)
    let members = [FakeMember(1), FakeMember(2)]
    let servers = try members.map { try $0.serve() }
    let client = try EtcdClient(endpoints: servers.map(\.endpoint), configuration: configuration)
    var seen: Set<Int64> = []
    while seen.count < 2 { seen.insert(try await client.get(.all).revision) }
    self.members = members
    self.servers = servers
    self.client = client
  }

  func stop() { for server in servers { server.stop() } }

  func set(_ number: Int64, _ health: FakeMember.Health) {
    members[Int(number) - 1].health.withLock { $0 = health }
  }
}

@Suite(AfterBusyTests(), .timeLimit(.minutes(1))) struct FailoverTests {
  @Test func readsLeaveASilentMember() async throws {
    let pair = try await Pair()
    defer { pair.stop() }
    pair.set(1, .silent)
    for _ in 0..<4 { #expect(try await pair.client.get(.all).revision == 2) }
    #expect(try await pair.client.commit(.then(.get("k"))).revision == 2)
  }

  @Test func writesWithShortTimeoutsLearnToAvoidASilentMember() async throws {
    let pair = try await Pair()
    defer { pair.stop() }
    pair.set(1, .silent)
    let client = pair.client.with(timeout: .milliseconds(30))
    var successes = 0
    while successes < 10, !Task.isCancelled {
      successes = (try? await client.put("k", "v")) == nil ? 0 : successes + 1
    }
    #expect(successes == 10)
  }

  @Test func aWriteIsNeverMoved() async throws {
    let pair = try await Pair()
    defer { pair.stop() }
    pair.set(1, .silent)
    let client = pair.client.with(timeout: .seconds(1))
    async let first = try? client.put("k", "v")
    async let second = try? client.put("k", "v")
    _ = await (first, second)
    #expect(pair.servers.flatMap(\.log).count { $0 == "/etcdserverpb.KV/Put" } == 2)
  }

  @Test(arguments: [false, true])
  func aWatchLeavesAMemberThatFails(isLeaderless: Bool) async throws {
    let pair = try await Pair { $0.requiresLeader = isLeaderless }
    defer { pair.stop() }
    var changes = pair.client.watch("k", from: 5).makeAsyncIterator()
    let first = try #require(try await changes.next())
    pair.set(first.entry.version, isLeaderless ? .leaderless : .silent)
    let second = try #require(try await changes.next())
    #expect(second.revision == 6 && second.entry.version != first.entry.version)
  }

  @Test func callsThatRequireALeaderFindIt() async throws {
    let pair = try await Pair {
      $0.requiresLeader = true
      $0.healthCheckInterval = nil
    }
    defer { pair.stop() }
    pair.set(1, .leaderless)
    for _ in 0..<2 { #expect(try await pair.client.put("k", "v").revision == 2) }
    for _ in 0..<2 {
      var changes = pair.client.watch("k", from: 5).makeAsyncIterator()
      #expect(try await changes.next()?.entry.version == 2)
    }
    pair.set(2, .leaderless)
    let client = pair.client
    let error = await #expect(throws: EtcdClientError.self) { try await client.put("k", "v") }
    #expect(error?.reason == .noLeader)
  }

  @Test func aWatchFromNowKeepsItsStartWhenItIsMoved() async throws {
    let pair = try await Pair { $0.healthCheckInterval = .seconds(1) }
    defer { pair.stop() }
    let last = try await pair.client.get(.all).revision
    pair.set(3 - last, .silent)
    var changes = pair.client.watch("k").makeAsyncIterator()
    #expect(try await changes.next()?.revision == last + 1)
  }

  @Test func aMemberThatReturnsIsUsedAgain() async throws {
    let port = freePort()
    let endpoint = try Endpoint("127.0.0.1:\(port)")
    let first = try FakeMember(1).serve()
    defer { first.stop() }
    let client = try EtcdClient(endpoints: [first.endpoint, endpoint])
    #expect(try await client.get(.all).revision == 1)
    let second = try FakeMember(2).serve(port: port)
    defer { second.stop() }
    while try await client.get(.all).revision != 2 { try await Task.sleep(for: .milliseconds(10)) }
  }

  @Test func watchesDoNotUseUpTheStreamsOfReads() async throws {
    let server = try FakeMember(1).serve(streamsMax: 4)
    defer { server.stop() }
    let client = try EtcdClient(endpoints: [server.endpoint])
    var watches = (0..<10).map { _ in client.watch("k", from: 5).makeAsyncIterator() }
    for index in watches.indices { #expect(try await watches[index].next()?.revision == 5) }
    try await withThrowingDiscardingTaskGroup { group in
      for _ in 0..<50 { group.addTask { _ = try await client.get(.all) } }
    }
    // Two watches share the first connection, and four fit on each further one.
    #expect(server.log.count { $0 == "connect" } == 3)
    withExtendedLifetime(watches) {}
  }

  @Test func eachEndpointsSchemeDecidesOnTLS() async throws {
    let (plain, other) = (try FakeMember(1).serve(), try FakeMember(2).serve())
    defer { for server in [plain, other] { server.stop() } }
    let client = try EtcdClient(endpoints: [
      "http://\(plain.endpoint)", "https://\(other.endpoint)",
    ])
    // A second connection shows that the first one has failed its handshake.
    while other.log.count < 2 { #expect(try await client.get(.all).revision == 1) }
    #expect(other.log.allSatisfy { $0 == "connect" })
  }

  @Test func endpointsFollowTheMemberList() async throws {
    let members = [FakeMember(1), FakeMember(2)]
    let servers = try members.map { try $0.serve() }
    defer { for server in servers { server.stop() } }
    let urls = servers.map { "http://\($0.endpoint)" }
    for member in members { member.clientURLs.withLock { $0 = urls } }
    var configuration = EtcdClient.Configuration()
    configuration.endpointRefreshInterval = .milliseconds(100)
    let client = try EtcdClient(endpoints: [servers[0].endpoint], configuration: configuration)
    while try await client.get(.all).revision != 2 {}
    #expect(client.currentEndpoints == ["\(servers[0].endpoint)", urls[1]])
    for member in members { member.clientURLs.withLock { $0 = [urls[1]] } }
    while client.currentEndpoints != [urls[1]] { try await Task.sleep(for: .milliseconds(10)) }
    for _ in 0..<2 { #expect(try await client.get(.all).revision == 2) }
  }

  @Test func aSilentConnectionIsClosedAlthoughCallsHavePauses() async throws {
    let server = try FakeMember(1).serve()
    let isReleased = Atomic(false)
    defer {
      isReleased.store(true, ordering: .relaxed)
      server.stop()
    }
    var configuration = EtcdClient.Configuration()
    configuration.keepaliveTimeout = .zero
    let client = try EtcdClient(endpoints: [server.endpoint], configuration: configuration)
    _ = try await client.get(.all)
    server.hang { !isReleased.load(ordering: .relaxed) }
    // The timeout closes the connection, which fails the call that is open or the next one.
    while !Task.isCancelled {
      let error = await #expect(throws: EtcdClientError.self) {
        try await client.with(timeout: .milliseconds(50)).put("k", "v")
      }
      if error?.connectionError != nil || error?.code == .unavailable { break }
      try await Task.sleep(for: .milliseconds(1500))
    }
  }

  @Test func aLongLivedStreamKeepsNoEntriesOfOtherStreams() {
    var table = StreamTable()
    let watch = table.begin(7)
    var previous = table.begin(0)
    for call in 1...10_000 {
      let stream = table.begin(call)
      #expect(table[previous] == call - 1)
      table.end(previous)
      #expect(table[previous] == nil)
      previous = stream
    }
    #expect(table[watch] == 7 && table.openCount == 2 && table.storedCount < 2000)
    table.end(watch)
    #expect(table[watch] == nil)
  }
}
