import ApusActors
import ApusBase
import EtcdAPI
import RaftActor
import Testing

@testable import StoreActor

/// Many short reads of one client hold up others for a slice.
struct ReadLinesTests {
  enum Greed: CaseIterable { case keys, longValues, pages, transactions }

  private let harness: StoreHarness

  init() throws {
    harness = try StoreHarness()
    try harness.put("long", String(repeating: "v", count: 100_000))
    try harness.fill("k", 100)
  }

  private func reads(_ count: Int, _ greed: Greed, of connection: UInt64) -> [StoreRead] {
    let kind: StoreRead.Kind =
      switch greed {
      case .keys: .key(Bytes("k10000".utf8).withUnsafeBytes { ShortKey(beginningOf: $0) })
      case .longValues: .range(RangeOperation(key: Bytes("long".utf8)[...]))
      case .pages: .range(RangeOperation(key: [0x6b], rangeEnd: [0x6c]))
      case .transactions: .txn(Txn(.when(then: [.range("k", to: "l")])))
      }
    return (0..<count).map { _ in
      var read = StoreRead(id: harness.nextID(), kind: kind)
      read.connection = connection
      return read
    }
  }

  private var answered: [UInt64] { harness.record.replies.map(\.id) }

  @Test(arguments: [(Greed.keys, 250), (.longValues, 6), (.pages, 32), (.transactions, 32)])
  func othersOvertakeThem(greed: Greed, aheadMax: Int) throws {
    let (greedy, modest) = (reads(600, greed, of: 1), reads(1, .keys, of: 2))
    func ofGreedy(_ kind: StoreRead.Kind) -> StoreRead {
      var read = StoreRead(id: harness.nextID(), kind: kind)
      read.connection = 1
      return read
    }
    let ofLeases = [.leaseKeepAlive(1), .leaseTimeToLive(1, keys: false)].map(ofGreedy)
    let lists = [.leases, .leaseTimeToLive(1, keys: true)].map(ofGreedy)
    harness.store.inbox.send(.read(greedy + modest + ofLeases + lists, atLeast: 0))
    let put = try harness.put("other")
    harness.settle()
    for id in (modest + ofLeases).map(\.id) + [put] {
      #expect(try #require(answered.firstIndex(of: id)) <= aheadMax + 1 + ofLeases.count)
    }
    let inLine = (greedy + lists).map(\.id)
    #expect(answered.filter(Set(inLine).contains) == inLine)
  }

  @Test func theFirstAnswersDoNotWaitForTheLast() {
    harness.store.inbox.send(.read(reads(100, .pages, of: 1), atLeast: 0))
    harness.step()
    #expect((1..<20).contains(answered.count))
  }

  @Test func laterReadsStandBehindTheirOwnLineAlone() {
    let (first, second) = (reads(100, .pages, of: 1), reads(1, .keys, of: 1))
    let other = reads(1, .keys, of: 2)
    harness.store.inbox.send(.read(first, atLeast: 0))
    harness.store.inbox.send(.read(second + other, atLeast: 0))
    harness.step()
    #expect(answered.last == other[0].id)
    harness.settle()
    #expect(answered.last == second[0].id && answered.count == 102)
  }

  @Test func whatWasGivenUpLeavesItsLine() {
    let (some, all) = (reads(100, .pages, of: 1), reads(100, .pages, of: 2))
    harness.store.inbox.send(.read(some + all, atLeast: 0))
    for read in some[50..<90] + all { harness.store.inbox.send(.endRead(id: read.id)) }
    harness.settle()
    #expect(answered == (some[..<50] + some[90...]).map(\.id))
  }
}
