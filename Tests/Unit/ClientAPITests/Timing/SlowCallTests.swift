import ApusBase
import ApusHTTP
import ApusScheduling
import ApusUsage
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import RaftActor
@testable import StoreActor

@Suite struct SlowCallTests {
  /// Unchecked, because each test uses its own clock on one thread.
  private final class Clock: @unchecked Sendable { weak var member: TestMember? }

  private let server: TestServer
  private let timeline: RaftTimeline

  init() throws {
    let clock = Clock()
    let timeline = RaftTimeline { clock.member?.now ?? .zero }
    server = try TestServer {
      ($0.slowRequest, $0.timeline, $0.writeWindowBytes) = (.milliseconds(300), timeline, 2000)
      $0.memory = MemoryBudget(bytes: 64 << 20)
    }
    clock.member = server.member
    self.timeline = timeline
  }

  private var reported: [SlowRequest] {
    (try? server.pipeline.member.slowCalls.report(
      for: .anonymous, AuthState(), now: server.member.now)) ?? []
  }

  /// Of the slowest call, in milliseconds.
  private var steps: [String] {
    reported.first?.steps.map { "\($0.name) \($0.took.wholeMilliseconds)" } ?? []
  }

  private func pass(_ milliseconds: Int) { server.wait(.milliseconds(milliseconds)) }

  private func follow(_ leader: MemberID) {
    server.receive(.softState(RaftCore.SoftState(role: .follower, leader: leader, term: 3)))
  }

  @discardableResult private func put(fields: [HTTPField] = []) throws -> ServerCall {
    let request = Etcdserverpb_PutRequest.with {
      ($0.key, $0.value) = (Data("k".utf8), Data(count: 800))
    }
    return try server.call(.put, request, fields: fields).rpc
  }

  private func append(_ data: Bytes) {
    timeline.appended([Entry(term: 2, index: 11, data: data)], sequence: 5)
  }

  @Test func everyStepHasItsPlace() {
    var times = CallTimes(start: .zero)
    for step in CallStep.allCases {
      times.charge(step, until: .zero + .seconds(step.rawValue + 1))
    }
    #expect(CallStep.allCases.allSatisfy { times[$0] == .seconds(1) })
  }

  @Test func aWriteIsDividedByItsOwnEntry() throws {
    try put()
    let proposal = try #require(try server.takeProposals().first)
    timeline.appended([Entry(term: 2, index: 10, data: [])], sequence: 4)
    pass(100)
    append(proposal.data)
    timeline.synced(sequence: 4)
    timeline.committed(through: 10)
    pass(200)
    timeline.synced(sequence: 5)
    pass(300)
    timeline.synced(sequence: 6)
    timeline.committed(through: 11)
    pass(400)
    timeline.committed(through: 12)
    try server.answer(proposal.id, Etcdserverpb_PutResponse())
    #expect(steps == ["leader 100", "disk 200", "quorum 300", "apply 400"])
  }

  @Test(arguments: 0..<4) func aTimeoutNamesTheStageThatWasNotPassed(passed: Int) throws {
    try put()
    let proposal = try #require(try server.takeProposals().first)
    if passed > 0 { append(proposal.data) }
    if passed > 1 { timeline.synced(sequence: 5) }
    if passed > 2 { timeline.committed(through: 11) }
    pass(7000)
    #expect(steps == [["leader", "disk", "quorum", "apply"][passed] + " 7000"])
    #expect(reported.map(\.code) == [StatusCode.unavailable.rawValue])
  }

  @Test func aDiskThatTheQuorumHasOvertakenIsNotBlamed() throws {
    try put()
    append(try #require(try server.takeProposals().first).data)
    pass(10)
    timeline.committed(through: 11)
    pass(7000)
    #expect(steps == ["disk 10", "apply 7000"])
  }

  @Test func aReplacedEntryIsNotTakenForCommitted() throws {
    try put()
    append(try #require(try server.takeProposals().first).data)
    timeline.synced(sequence: 5)
    append([])
    timeline.committed(through: 11)
    pass(7000)
    #expect(steps == ["quorum 7000"])
  }

  @Test func aForgottenBatchIsNotDivided() throws {
    try put()
    _ = try server.takeProposals()
    for id in 1...RaftTimeline.batchesMax { _ = timeline.proposed(endingWith: UInt64(id)) }
    pass(7000)
    #expect(steps == ["raft 7000"])
  }

  @Test func aReturnedWriteWaitsForALeader() throws {
    let call = try put()
    let ids = try server.takeProposals().map(\.id)
    pass(100)
    server.receive(.proposalsReturned(ids))
    pass(900)
    server.receive(.proposalsResumed(id: 1))
    append(try #require(try server.takeProposals().first).data)
    pass(50)
    server.cancel(call)
    #expect(steps == ["no-leader 900", "leader 100", "disk 50"])
  }

  @Test func aWriteThatNeverReachesItsServiceHasItsKey() throws {
    follow(0)
    try put(fields: [HTTPField("hasleader", "true")])
    let second = try put()
    pass(400)
    server.cancel(second)
    #expect(steps == ["queue-order 400"])
    pass(600)
    #expect(steps == ["no-leader 1000"])
    #expect(reported.map(\.key) == [Bytes("k".utf8), Bytes("k".utf8)])
  }

  @Test func aSentWriteThatLosesItsLeaderSaysSo() throws {
    follow(2)
    let call = try put()
    _ = try server.takeProposals()
    pass(100)
    follow(0)
    pass(900)
    server.cancel(call)
    #expect(steps == ["no-leader 900", "leader 100"])
  }

  @Test func aFrequentCauseDoesNotHideAnother() throws {
    let calls = SlowCalls()
    for step in [CallStep.disk] + Array(repeating: .rate, count: 40) {
      let took = Duration.seconds(step == .disk ? 1 : 5)
      var times = CallTimes(start: .zero)
      times.charge(step, until: Instant.zero + took)
      let name = ShortKey(Bytes())
      calls.keep(
        .init(method: .put, key: name, client: name, code: 0, times: times), took: took, now: .zero)
    }
    let kept = try calls.report(for: .anonymous, AuthState(), now: .zero)
    #expect(kept.count == SlowCalls.callsPerMinute && kept.last?.steps.first?.name == "disk")
  }

  @Test func aFullWindowIsNamed() throws {
    let calls = try (0..<50).map { _ in try put() }
    _ = try server.takeProposals()
    pass(400)
    server.cancel(calls[49])
    #expect(steps == ["queue-window 400"])
  }

  @Test func aWindowThatTheStoresDiskHasClosedNamesThatDisk() throws {
    let calls = try (0..<50).map { _ in try put() }
    _ = try server.takeProposals()
    server.member.storeStatus.isWriteBufferFull = true
    pass(100)
    pass(300)
    server.cancel(calls[49])
    #expect(steps.sorted() == ["queue-store 300", "queue-window 100"])
  }

  @Test(arguments: [(0, "receive"), (5, "queue-memory")])
  func anUploadWaitsForMemoryOrForItsClient(number: Int, step: String) throws {
    let calls = try (0..<6).map { _ in try #require(server.open(.put).rpc.userData as? Call) }
    for call in calls { server.pipeline.writes.queue.announced(call, bytes: 4 << 20) }
    server.services.flushPipeline()
    pass(400)
    server.cancel(calls[number].rpc)
    #expect(steps == ["\(step) 400"])
  }

  @Test func aReadFollowsTheLeadershipAndTheStore() throws {
    try server.call(.range, Etcdserverpb_RangeRequest.with { $0.key = Data("k".utf8) })
    let round = try #require(server.takeReadIndexes().first)
    pass(100)
    follow(0)
    pass(200)
    follow(TestMember.id + 1)
    pass(300)
    server.confirm(round, at: 1000)
    pass(400)
    server.member.storeStatus.applied = 1000
    pass(500)
    try server.answer(try #require(server.takeReads().first).read.id, Etcdserverpb_RangeResponse())
    #expect(steps == ["no-leader 200", "leader 300", "quorum 100", "lag 400", "read 500"])
  }

  @Test func onlyTheSlowestAreKeptAndOnlyForAWhile() throws {
    for call in try (0..<40).map({ _ in try put() }) {
      pass(100)
      server.cancel(call)
    }
    #expect(reported.map(\.took) == (25...40).reversed().map { .milliseconds(100 * $0) })
    pass(60_000)
    let later = try put()
    pass(400)
    server.cancel(later)
    #expect(reported.last?.took == .milliseconds(400))
    pass(550_000)
    #expect(reported.count == 1)
  }

  @Test func aFloodIsCountedInsteadOfLogged() {
    let calls = SlowCalls()
    for _ in 0..<100 { _ = calls.admitToLog(isWarning: false, now: .zero) }
    #expect(
      (0..<1000).compactMap { _ in calls.admitToLog(isWarning: true, now: .zero) }.count == 10)
    #expect(
      (0..<2).map { _ in calls.admitToLog(isWarning: true, now: .zero + .seconds(1)) } == [990, 0])
  }
}
