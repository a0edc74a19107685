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
  private func newLeader(knowsHistory: Bool, interval: Duration = .seconds(1)) -> ScriptedMember {
    let member = ScriptedMember(3, on: target) { $0.interval = interval }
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

  @Test(arguments: [true, false], [1, 10, 300])
  func aFollowerWritesThemAndTheLeaderContinues(knowsHistory: Bool, seconds: Int) throws {
    let leader = newLeader(knowsHistory: knowsHistory, interval: .seconds(seconds))
    let follower = follower(interval: .seconds(seconds))
    // A new member announces its start, which has the same effect.
    for member in [leader, follower] where !knowsHistory {
      member.step(.request(BackupRequest(.check, index: 22)))
    }
    wait(seconds: seconds + 60, leader, follower)
    #expect(leader.events.count { $0 == .awaitingOthers } == 1)
    leader.apply(23...24)
    wait(seconds: seconds, leader)
    #expect(try target.restorableEntries() == [[1...24]])
  }

  @Test func aLeaderThatHasRestartedWaitsToo() throws {
    let leader = ScriptedMember(3, leader: 3, on: target)
    leader.apply(21...22)
    wait(seconds: 60, leader, follower())
    #expect(try target.restorableEntries() == [[1...22]] && leader.status.isWriter)
  }

  @Test(arguments: [true, false], [3, 38, 45, 100])
  func anOutageDoesNotUseUpTheWait(knowsHistory: Bool, seconds: Int) throws {
    let (leader, follower) = (newLeader(knowsHistory: knowsHistory), follower())
    for member in [leader, follower] { member.isTargetAway = true }
    wait(seconds: seconds + 7, leader, follower)
    for member in [leader, follower] { member.isTargetAway = false }
    wait(seconds: 60, leader, follower)
    #expect(try target.restorableEntries() == [[1...22]])
  }

  @Test func aTargetThatRefusedWritesCausesNoNewHistory() throws {
    let (leader, follower) = (newLeader(knowsHistory: false), follower())
    for member in [leader, follower] { member.isTargetFull = true }
    wait(seconds: 100, leader, follower)
    leader.isTargetFull = false
    wait(seconds: 10, leader, follower)
    follower.isTargetFull = false
    wait(seconds: 60, leader, follower)
    #expect(try target.restorableEntries() == [[1...22]] && leader.status.isWriter)
  }

  @Test(arguments: [true, false])
  func aStoppingLeaderLeavesThemToTheOthers(knowsHistory: Bool) throws {
    let before = try target.paths()
    let leader = newLeader(knowsHistory: knowsHistory)
    leader.step(.stop)
    #expect(try target.paths() == before && leader.archiver.isFinished)
  }

  @Test(arguments: [true, false], [1, 3600])
  func theLeaderContinuesAloneIfNoMemberHasThem(knowsHistory: Bool, seconds: Int) throws {
    let leader = newLeader(knowsHistory: knowsHistory, interval: .seconds(seconds))
    let other = ScriptedMember(2, leader: 3, on: target) { $0.interval = .seconds(seconds) }
    other.apply(21...22)
    leader.step(.request(BackupRequest(.check, index: 22)))
    // `apusctl backup check` waits a minute for a writer.
    wait(seconds: 59, other, leader)
    let expected =
      knowsHistory ? [[1...5, 22...22]] : [[1...5], [22...22]] as [[ClosedRange<LogIndex>]]
    #expect(try target.restorableEntries() == expected && !other.status.isWriter)
  }

  @Test func theWaitEndsWhenTheOthersHaveHadToDropThem() throws {
    let leader = newLeader(knowsHistory: false)
    for index in 23...200 as ClosedRange<LogIndex> { leader.apply(index...index) }
    wait(seconds: 7, leader)
    #expect(try target.restorableEntries() == [[1...5], [200...200]])
  }
}
