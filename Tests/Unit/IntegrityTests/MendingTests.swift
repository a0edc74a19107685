import ApusBase
import Testing

@testable import ApusIntegrity

@Suite struct MendingTests {
  @Test func everyRecordComesFromAPeerThatHasIt() {
    let damaged = (Int64(1)...900).map { Revision(main: $0) }
    // Peer 0 is down. The others have a third of the records each, and send seven at a time.
    var pass = MendPass<Int64>(damaged: damaged, peers: [0, 1, 2])
    while let (peer, revisions) = pass.next {
      let sent = Array(revisions.filter { $0.main % 3 == peer }.prefix(7))
      if peer == 0 { pass.skipPeer() } else { pass.received(sent, mended: sent) }
    }
    #expect(pass.mendedCount == 600 && pass.damaged.allSatisfy { $0.main % 3 == 0 })
  }

  @Test func aRejectedCopyIsRequestedFromTheNextPeer() {
    let damaged = [Revision(main: 5)]
    var pass = MendPass(damaged: damaged, peers: ["diverged", "intact"])
    pass.received(damaged, mended: [])
    #expect(pass.next?.peer == "intact" && pass.next?.revisions == damaged)
  }

  @Test func aMemberLeavesOnlyAfterMendingHasFailed() {
    var policy = DamagePolicy(mayMend: true, electionTimeout: .seconds(1))
    policy.hasDamagedValues = true
    let begins = [policy.beginsMending(now: .zero), policy.beginsMending(now: .zero)]
    #expect(begins == [true, false])
    #expect(!policy.needsRepair)
    #expect(policy.departure(isLeader: false, now: .zero) == .wait)
    policy.mendingEnded(left: 1, now: .zero)
    policy.tick(now: .zero)
    #expect(policy.departure(isLeader: true, now: .zero) == .wait)
    #expect(policy.departure(isLeader: true, now: .zero + .seconds(8)) == .checkWAL)
    #expect(policy.departure(isLeader: false, now: .zero) == .checkWAL)
    policy.walCheckedAt = .zero
    #expect(policy.departure(isLeader: false, now: .zero) == .leave(.values))
  }

  @Test func nothingIsMendedIfRepairsAreOffOrNothingIsDamaged() {
    for isOn in [false, true] {
      var policy = DamagePolicy(mayMend: isOn, electionTimeout: .seconds(1))
      policy.hasDamagedValues = !isOn
      let begins = policy.beginsMending(now: .zero)
      #expect(!begins)
    }
  }
}
