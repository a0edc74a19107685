import ApusBase
import RaftActor
import Testing

@testable import ApusBackup

/// Member 3 has received a snapshot of entry 20 and leads, while the archive ends at entry 5.
@Suite struct MissedEntriesTests {
  private let folder = ScratchFolder()
  private let target: any BackupTarget

  init() throws {
    target = try folder.open()
    let former = ScriptedMember(1, on: target)
    former.apply(1...1)
    former.apply(2...5)
    former.wait(milliseconds: 700)
  }

  /// - Parameter knowsHistory: whether it is an old member that had fallen behind, or a new one.
  private func newLeader(
    beside peer: ScriptedMember?, knowsHistory: Bool, interval: Duration = .seconds(1)
  ) -> ScriptedMember {
    let member = ScriptedMember(3, on: target) { $0.interval = interval }
    member.peer = peer
    if knowsHistory { member.apply(1...5) }
    member.step(.installed(20))
    member.apply(21...22)
    member.step(.leader(3))
    return member
  }

  private func follower(interval: Duration = .seconds(1)) -> ScriptedMember {
    let member = ScriptedMember(2, leader: 3, on: target) { $0.interval = interval }
    member.apply(1...5)
    member.apply(6...22)
    return member
  }

  private func wait(seconds: Int, _ members: ScriptedMember...) {
    for _ in 0..<seconds * 10 {
      for member in members { member.wait(milliseconds: 100) }
    }
  }

  /// Repeats the request, as `apusctl backup snapshot` does.
  private func requestSnapshot(seconds: Int, _ leader: ScriptedMember, _ follower: ScriptedMember) {
    for _ in 0..<seconds {
      for member in [leader, follower] {
        member.step(.request(BackupRequest(.snapshot, index: 22)))
      }
      wait(seconds: 1, leader, follower)
    }
  }

  private func withoutThem(knowsHistory: Bool) -> [[ClosedRange<LogIndex>]] {
    knowsHistory ? [[1...5, 22...22]] : [[1...5], [22...22]]
  }

  @Test(arguments: [true, false], [1, 10, 1200])
  func aFollowerWritesThemAndTheLeaderContinues(knowsHistory: Bool, seconds: Int) throws {
    let follower = follower(interval: .seconds(seconds))
    let leader = newLeader(
      beside: follower, knowsHistory: knowsHistory, interval: .seconds(seconds))
    wait(seconds: seconds + 50, leader, follower)
    #expect(leader.events.count { $0 == .awaitingOthers } == 1)
    leader.apply(23...24)
    wait(seconds: seconds, leader)
    #expect(try target.restorableEntries() == [[1...24]])
  }

  @Test func aCheckDoesNotWaitForALongInterval() throws {
    let follower = follower(interval: .seconds(3600))
    let leader = newLeader(beside: follower, knowsHistory: true, interval: .seconds(3600))
    for member in [leader, follower] { member.step(.request(BackupRequest(.check, index: 22))) }
    wait(seconds: 45, leader, follower)
    #expect(try target.restorableEntries() == [[1...22]])
  }

  @Test func bothHaveRestartedDuringAnOutage() throws {
    let follower = ScriptedMember(2, leader: 3, on: target)
    follower.isTargetAway = true
    follower.apply(3...22)
    let leader = ScriptedMember(3, leader: 3, on: target)
    leader.peer = follower
    leader.apply(21...22)
    follower.isTargetAway = false
    wait(seconds: 25, leader, follower)
    #expect(try target.restorableEntries() == [[1...22]] && leader.status.isWriter)
  }

  @Test(arguments: [true, false], [true, false])
  func theWaitOutlastsAFailureOfTheTarget(knowsHistory: Bool, canList: Bool) throws {
    let follower = follower()
    let leader = newLeader(beside: follower, knowsHistory: knowsHistory)
    for member in [leader, follower] {
      (member.isTargetFull, member.isTargetAway) = (true, !canList)
    }
    wait(seconds: canList ? 800 : 2000, leader, follower)
    for member in [leader, follower] {
      (member.isTargetFull, member.isTargetAway) = (false, false)
      wait(seconds: 25, leader, follower)
    }
    #expect(try target.restorableEntries() == [[1...22]])
    #expect(try target.paths(endingIn: ".info").count == 1)
  }

  @Test(arguments: [true, false])
  func aStoppingLeaderLeavesThemToTheOthers(knowsHistory: Bool) throws {
    let (before, follower) = (try target.paths(), follower())
    let leader = newLeader(beside: follower, knowsHistory: knowsHistory)
    leader.step(.stop)
    #expect(try target.paths() == before && leader.archiver.isFinished)
    follower.step(.stop)
    #expect(try target.restorableEntries() == [[1...22]])
  }

  @Test(arguments: [true, false], [true, false])
  func theLeaderContinuesAtOnceIfNoMemberHoldsThem(knowsHistory: Bool, isAlone: Bool) throws {
    let other = ScriptedMember(2, leader: 3, on: target)
    other.apply(7...22)
    let leader = newLeader(beside: isAlone ? nil : other, knowsHistory: knowsHistory)
    wait(seconds: 1, leader, other)
    #expect(try target.restorableEntries() == withoutThem(knowsHistory: knowsHistory))
  }

  @Test func aFormerLeaderThatHasWaitedStillWritesWhenItStops() throws {
    let successor = follower()
    let former = newLeader(beside: successor, knowsHistory: true)
    former.leader = successor
    for member in [successor, former] { member.step(.leader(2)) }
    wait(seconds: 20, successor, former)
    former.apply(23...24)
    #expect(former.archiver.deferral == nil)
    former.step(.stop)
    #expect(try target.restorableEntries() == [[1...24]])
  }

  @Test(arguments: [true, false], [true, false])
  func aLeaderThatStopsJustAfterAFollowerHasWrittenArchivesTheRest(
    knowsHistory: Bool, isAsking: Bool
  ) throws {
    let follower = follower()
    let leader = newLeader(beside: follower, knowsHistory: knowsHistory)
    leader.isCutOff = true
    if isAsking { wait(seconds: 7, leader) }
    follower.step(.stop)
    leader.apply(23...24)
    var stopping = leader.archiver
    stopping.step(.stop, now: leader.now)
    _ = stopping.takeActions(now: leader.now)
    #expect(!stopping.isFinished)
    leader.step(.stop)
    #expect(try target.restorableEntries() == [[1...24]] && leader.archiver.isFinished)
    if isAsking { leader.step(.peersAnswered([])) }
  }

  @Test(arguments: [true, false])
  func aRequestedSnapshotEndsTheWaitForAPeerThatDoesNotWrite(knowsHistory: Bool) throws {
    let follower = follower()
    follower.isTargetFull = true
    let leader = newLeader(beside: follower, knowsHistory: knowsHistory)
    wait(seconds: 20, leader, follower)
    #expect(leader.status.isWaiting)
    requestSnapshot(seconds: 47, leader, follower)
    #expect(try target.restorableEntries() == withoutThem(knowsHistory: knowsHistory))
    #expect(!leader.status.isWaiting)
  }

  @Test(arguments: [true, false], [0, 100])
  func aRequestedSnapshotStillWaitsForAPeerThatCanWrite(knowsHistory: Bool, outage: Int) throws {
    let follower = follower(interval: .seconds(outage == 0 ? 3600 : 1))
    let leader = newLeader(beside: follower, knowsHistory: knowsHistory)
    follower.isTargetFull = true
    wait(seconds: outage, leader, follower)
    follower.isTargetFull = false
    requestSnapshot(seconds: 60, leader, follower)
    #expect(try target.restorableEntries() == [[1...22]])
  }

  @Test(arguments: [true, false])
  func anInterruptedRequestLeavesTheWaitAsItWas(knowsHistory: Bool) throws {
    let follower = follower()
    follower.isTargetFull = true
    let leader = newLeader(beside: follower, knowsHistory: knowsHistory)
    for _ in 0..<3 {
      requestSnapshot(seconds: 30, leader, follower)
      wait(seconds: 60, leader, follower)
    }
    follower.isTargetFull = false
    wait(seconds: 25, leader, follower)
    #expect(try target.restorableEntries() == [[1...22]])
  }

  @Test func aPeerWithAnotherTargetIsNotAwaited() throws {
    let other = ScriptedMember(2, leader: 2, on: CountingTarget())
    other.apply(1...1)
    other.apply(2...22)
    let leader = newLeader(beside: other, knowsHistory: false)
    #expect(try target.restorableEntries() == withoutThem(knowsHistory: false))
    #expect(leader.status.isWriter && other.status.held?.first == 1)
  }

  @Test func aPeerThatIsAboutToApplyThemIsAwaited() throws {
    let follower = ScriptedMember(2, leader: 3, on: target)
    follower.apply(1...5)
    let leader = newLeader(beside: follower, knowsHistory: false)
    follower.apply(6...22)
    wait(seconds: 30, leader, follower)
    #expect(try target.restorableEntries() == [[1...22]])
  }

  @Test(arguments: [true, false], [true, false])
  func aPeerThatCannotWriteIsAwaitedForALimitedTime(knowsHistory: Bool, canList: Bool) throws {
    let follower = follower()
    (follower.isTargetFull, follower.isTargetAway) = (true, !canList)
    let leader = newLeader(beside: follower, knowsHistory: knowsHistory)
    // `apusctl backup check` waits a minute for a writer.
    wait(seconds: canList ? 1200 : 59, leader, follower)
    #expect(try target.restorableEntries() == withoutThem(knowsHistory: knowsHistory))
    leader.apply(23...24)
    #expect(leader.archiver.deferral == nil)
    leader.step(.stop)
    #expect(try target.restorableEntries().last?.last == 22...24)
  }

  @Test func askingDoesNotShortenTheDelayAfterAFailure() {
    let leader = ScriptedMember(3, on: target)
    leader.apply(1...5)
    leader.isTargetFull = true
    leader.step(.installed(20))
    leader.apply(21...22)
    leader.step(.leader(3))
    wait(seconds: 60, leader)
    #expect((10...20).contains(leader.refusedWrites))
  }
}
