import ApusBase
import StoreActor
import Testing

@testable import ApusIntegrity

private let position = HashRound(index: 50, revision: 40)

private func hash(_ value: UInt32, compacted: Int64 = 0) -> KeyValueHash {
  KeyValueHash(hash: value, revision: position.revision, compactRevision: compacted)
}

private func report(
  _ id: MemberID, _ hash: RoundHash = .pending, hasLeader: Bool = true, wantsRepair: Bool = false
) -> MemberCondition {
  MemberCondition(
    id: id, members: [], position: position, sizeBytes: 0, hasLeader: hasLeader, canDonate: true,
    wantsRepair: wantsRepair, round: position, hash: hash)
}

@Suite struct HashExchangeTests {
  private static func time(_ seconds: Int) -> Instant { .zero + .seconds(seconds) }

  /// Member 1, which has joined a round and computed the hash 7.
  private func hashed() -> HashExchange {
    var exchange = HashExchange(member: 1, interval: .seconds(60), now: .zero)
    exchange.heard(of: position, now: .zero)
    #expect(exchange.tick(now: .zero, position: position, storeBytes: 0) == 40)
    exchange.computed(hash(7))
    return exchange
  }

  private func verdict(_ others: KeyValueHash?...) -> HashExchange.Verdict? {
    var exchange = hashed()
    let reports = others.enumerated().map { report(MemberID($0 + 2), RoundHash($1)) }
    return exchange.polled(reports, voters: [2, 3], now: .zero)
  }

  @Test func onlyAMajorityOutvotesAMember() {
    #expect(verdict(hash(7), hash(7)) == .confirmed(differing: []))
    #expect(verdict(hash(7), hash(8)) == .confirmed(differing: [3]))
    #expect(verdict(hash(8), hash(8)) == .diverged)
    #expect(verdict(hash(8), hash(9)) == .split)
    #expect(verdict(hash(8), nil) == .split)
    #expect(verdict(hash(8, compacted: 5), hash(8, compacted: 5)) == nil)
    // Member 4 is a learner.
    #expect(verdict(hash(8), nil, hash(8)) == .split)
  }

  @Test func tablesAreComparedOnlyIfTheKeysAreEqual() {
    func verdict(_ others: (keys: UInt32, tables: UInt32?)...) -> HashExchange.Verdict? {
      var exchange = hashed()
      exchange.tables = 100
      let reports = others.enumerated().map { slot, other in
        var condition = report(MemberID(slot + 2), RoundHash(hash(other.keys)))
        condition.tables = other.tables
        return condition
      }
      return exchange.polled(reports, voters: [2, 3], now: .zero)
    }
    #expect(verdict((7, 200), (7, 200)) == .diverged)
    #expect(verdict((7, 200), (8, 200)) == .confirmed(differing: [3]))
    #expect(verdict((7, nil), (7, nil)) == .confirmed(differing: []))
  }

  @Test func theIntervalGrowsWithTheStoreAndNothingIsHashedWithoutAPartner() {
    var exchange = HashExchange(member: 1, interval: .seconds(60), now: .zero)
    let bytes = 10 * HashExchange.bytesPerInterval
    _ = exchange.tick(now: Self.time(599), position: position, storeBytes: bytes)
    #expect(!exchange.isOpen)
    #expect(exchange.tick(now: Self.time(600), position: position, storeBytes: bytes) == nil)
    #expect(exchange.isOpen)
    #expect(exchange.polled([], voters: [2, 3], now: Self.time(600)) == nil)
    #expect(exchange.tick(now: Self.time(601), position: position, storeBytes: bytes) == nil)
    #expect(!exchange.isOpen)
  }

  @Test func anIdleClusterComparesOnce() {
    var exchange = hashed()
    _ = exchange.polled([2, 3].map { report($0, RoundHash(hash(7))) }, voters: [2, 3], now: .zero)
    _ = exchange.tick(now: Self.time(999), position: position, storeBytes: 0)
    #expect(!exchange.isOpen)
    _ = exchange.tick(now: Self.time(999), position: .init(index: 51, revision: 41), storeBytes: 0)
    #expect(exchange.isOpen)
  }

  @Test func aMemberThatIsBehindWaitsAndAHashOfAnEarlierRoundIsDropped() {
    var exchange = HashExchange(member: 1, interval: .seconds(60), now: .zero)
    exchange.heard(of: position, now: .zero)
    #expect(
      exchange.tick(now: .zero, position: .init(index: 49, revision: 39), storeBytes: 0) == nil)
    #expect(exchange.tick(now: .zero, position: position, storeBytes: 0) == 40)
    exchange.heard(of: HashRound(index: 60, revision: 45), now: .zero)
    exchange.computed(hash(7))
    #expect(exchange.own == .pending)
  }

  @Test func aPeerThatNeverFinishesDelaysTheVerdictOnlyForAWhile() {
    var exchange = hashed()
    let reports = [report(2, RoundHash(hash(7))), report(3)]
    #expect(exchange.polled(reports, voters: [2, 3], now: Self.time(1)) == nil)
    #expect(
      exchange.polled(reports, voters: [2, 3], now: Self.time(31)) == .confirmed(differing: []))
  }
}

@Suite struct RepairDecisionTests {
  private func obstacle(_ first: PeerCondition, _ third: PeerCondition, applied: LogIndex = 50)
    -> RepairObstacle?
  {
    .toLeaving(2, applied: applied, voters: [1, 2, 3], peers: [1: first, 3: third])
  }

  @Test func aMemberLeavesOnlyIfTheOthersKeepAQuorum() {
    #expect(obstacle(.reported(report(1)), .unsupported) == nil)
    #expect(obstacle(.reported(report(1)), .unsupported, applied: 9000) == .noQuorumWithoutMember)
    #expect(obstacle(.reported(report(1)), .unknown) == .noQuorumWithoutMember)
    #expect(
      obstacle(.reported(report(1, hasLeader: false)), .unsupported) == .noQuorumWithoutMember)
  }

  @Test func theLowerIDLeavesFirst() {
    #expect(obstacle(.reported(report(1, wantsRepair: true)), .unsupported) == .waitsFor(1))
    #expect(obstacle(.unsupported, .reported(report(3, wantsRepair: true))) == nil)
  }

  @Test func attemptsCountForAnHour() {
    var journal = RepairJournal()
    #expect(journal.obstacle(limit: 0, now: 0) == .disabled)
    journal.addAttempt(succeeded: true, now: 10_000)
    journal.addAttempt(succeeded: false, now: 10_100)
    #expect(journal.repairs == 1)
    #expect(journal.obstacle(limit: 2, now: 13_599) == .tooManyAttempts)
    #expect(journal.obstacle(limit: 2, now: 13_600) == nil)
    #expect(journal.obstacle(limit: 2, now: 0) == nil)
  }

  @Test func restartsDoNotPostponeTheScrub() {
    func delay(_ last: Int64?) -> Duration {
      Scrubber.firstDelay(interval: .seconds(86_400), lastCompleted: last, now: 100_000, seed: 77)
    }
    #expect(delay(90_000) == .seconds(76_400))
    for last in [nil, 0, 200_000, .min] as [Int64?] {
      #expect((.seconds(300) ... .seconds(600)).contains(delay(last)))
    }
  }
}
