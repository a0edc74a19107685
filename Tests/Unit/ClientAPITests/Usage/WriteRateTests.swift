import ApusBase
import ApusHTTP
import ApusUsage
import EtcdAPI
import FoundationEssentials
import SwiftProtobuf
import Testing

@testable import ApusClientAPI
@testable import StoreActor

@Suite struct WriteRateTests {
  private static func balance(rate: Int) -> QuotaBalance {
    var limits = QuotaLimits()
    limits.writeRate = rate
    return QuotaBalance(limits: limits, keys: 0, bytes: 0, now: .zero)
  }

  /// A client of one key that sends its next write `pause` ticks after the last one was applied.
  private final class Writer {
    let (server, bytes, pause): (Int, Int, Int)
    var (sentAt, written, longestWait) = (0, 0, 0)

    init(server: Int = 0, bytes: Int, pause: Int = 1) {
      (self.server, self.bytes, self.pause) = (server, bytes, pause)
    }
  }

  /// Runs for 300 s in ticks of 100 ms, under a rate of 200 kB.
  private func run(_ writers: [Writer], servers: Int = 1) {
    var balance = Self.balance(rate: 200_000)
    var queues = (0..<servers).map { _ in RateQueue<Writer>() }
    for tick in 0..<3000 {
      let now = Instant.zero + .milliseconds(100 * tick)
      for server in queues.indices {
        queues[server].earn(balance.allowance(inFlight: 0, now: now), now: now)
        for (key, writer) in writers.enumerated()
        where writer.server == server && writer.sentAt == tick {
          queues[server].append(writer, key: [UInt8(key)], bytes: writer.bytes)
        }
        while let writer = queues[server].popFirst(balance.allowance(inFlight: 0, now: now)) {
          var charge = QuotaCharge()
          charge.written = writer.bytes
          balance.applied(charge, now: now)
          writer.written += writer.bytes
          writer.longestWait = max(writer.longestWait, tick - writer.sentAt)
          writer.sentAt = tick + writer.pause
        }
        _ = queues[server].removeAll { _ in false }
      }
    }
  }

  @Test(arguments: [(1, 10_000), (3, 10_000), (3, 1_000_000)])
  func serversShareTheRateAndARenewalHardlyWaits(servers: Int, bytes: Int) {
    let flood = (0..<9).map { Writer(server: $0 % servers, bytes: bytes) }
    let renewal = Writer(bytes: 500, pause: 20)
    run(flood + [renewal], servers: servers)
    let total = flood.reduce(0) { $0 + $1.written }
    #expect((320...350).contains(total / 200_000))
    #expect(flood.allSatisfy { $0.written > total / 12 })
    #expect(renewal.longestWait <= 2 && renewal.written > 60_000)
  }

  @Test(arguments: [0, 1]) func smallWritesDoNotStarveALargeOne(server: Int) {
    let large = Writer(server: server, bytes: 1_000_000)
    run((0..<8).map { _ in Writer(bytes: 5000) } + [large], servers: 2)
    #expect(large.longestWait < 150 && large.written > 20_000_000)
  }

  @Test func aBusyKeyTakesTurnsWithOthers() {
    var queue = RateQueue<UInt8>()
    for key: UInt8 in [1, 1, 1, 1, 1, 2] { queue.append(key, key: [key], bytes: 100) }
    #expect((0..<3).map { _ in queue.popFirst(.unlimited) } == [1, 1, 2])
  }

  @Test func aFloodOfNewKeysTakesTurnsWithOtherLevels() {
    var queue = RateQueue<String>()
    let leader = "/red/leases/system/leader"
    for key in (0..<50).map({ "/red/events/\($0 % 5)/\($0)" }) + [leader, "/red/events/"] {
      queue.append(key, key: Bytes(key.utf8), bytes: 600)
    }
    #expect(queue.hasBacklog(around: Bytes("/red/events/1/new".utf8), bytes: 600))
    #expect(!queue.hasBacklog(around: Bytes(leader.utf8), bytes: 600))
    let removed = queue.removeAll { $0.hasSuffix("7") }
    let order = (0..<60).compactMap { _ in queue.popFirst(.unlimited) }
    #expect(removed.count == 5 && Set(order).count == 47 && order.prefix(3).contains(leader))
  }

  @Test func onlyTheDeadlineOfTheClientEndsAWait() throws {
    let server = try TestServer()
    let account = QuotaAccount(prefix: [], Self.balance(rate: 50))
    account.change {
      $0.applied(QuotaCharge(keyBytes: 0, valueBytes: 1500, replacing: nil), now: server.member.now)
    }
    server.member.quotas.table = QuotaTable([account])
    func put(_ key: UInt8, timeout: Duration? = nil) throws -> TestClient {
      let request = Etcdserverpb_PutRequest.with {
        ($0.key, $0.value) = (Data([key]), Data(count: 600))
      }
      return try server.call(.put, request, timeout: timeout).client
    }
    func proposals(inSeconds seconds: Int) throws -> Int {
      try (0..<10 * seconds).reduce(0) { count, _ in
        server.wait(.milliseconds(100))
        for id in server.takeReadIndexes() { server.confirm(id) }
        for each in server.takeReads() {
          try server.answer(each.read.id, Etcdserverpb_PutResponse())
        }
        let proposals = try server.takeProposals()
        for each in proposals { try server.answer(each.id, Etcdserverpb_PutResponse()) }
        return count + proposals.count
      }
    }
    let (patient, impatient) = (try [put(1), put(1)], try put(2, timeout: .seconds(9)))
    #expect(try proposals(inSeconds: 8) == 0 && impatient.status == nil)
    #expect(try proposals(inSeconds: 1) == 0)
    #expect(impatient.error?.hasPrefix(QuotaMessage.late) == true)
    #expect(try proposals(inSeconds: 20) == 2)
    #expect(patient.allSatisfy { $0.status?.isOK == true })
  }
}
