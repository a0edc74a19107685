import ApusBase
import RaftActor
import Testing

@testable import ApusBackup

/// Single situations. The simulator's `backup` layer combines them with crashes and elections.
@Suite struct ArchiverTests {
  private let folder = ScratchFolder()
  private let target: any BackupTarget
  /// Has archived entries 1 to 5.
  private let leader: ScriptedMember

  init() throws {
    target = try folder.open()
    leader = ScriptedMember(1, on: target) { $0.snapshotInterval = .seconds(2 * 86_400) }
    leader.apply(1...1)
    leader.apply(2...5)
    leader.wait(milliseconds: 700)
  }

  @Test func entriesAreArchivedWithinOneSecond() throws {
    #expect(try target.restorableEntries() == [[1...5]])
    #expect(leader.status.lag == .zero && leader.status.bufferedBytes == 0)
  }

  @Test func aShortOutageLeavesNoGap() throws {
    leader.isTargetAway = true
    leader.apply(6...20)
    leader.wait(milliseconds: 30_000)
    #expect(leader.status.lag == .seconds(30))
    leader.isTargetAway = false
    leader.wait(milliseconds: 6000)
    #expect(try target.restorableEntries() == [[1...20]])
  }

  @Test func aLongOutageCostsBoundedMemoryAGapAndASnapshot() throws {
    leader.isTargetAway = true
    for index in 6...500 as ClosedRange<LogIndex> {
      leader.apply(index...index)
      leader.wait(milliseconds: 100)
      #expect(leader.status.bufferedBytes <= 100_000)
    }
    leader.isTargetAway = false
    leader.wait(milliseconds: 6000)
    #expect(try target.restorableEntries() == [[1...5, 500...500]])
    #expect(
      leader.events.contains { if case .gap(let gap) = $0 { gap.contains(6) } else { false } })
  }

  /// Deleting is the only way in which a full target can recover by itself.
  @Test func retentionContinuesWhileWritesFail() {
    let prunes = leader.prunes
    leader.isTargetAway = true
    leader.apply(6...7)
    leader.wait(milliseconds: 4_000_000)
    #expect(leader.prunes == prunes + 1)
  }

  @Test func aStoppingMemberWritesAtOnce() throws {
    leader.apply(6...7)
    leader.step(.stop)
    #expect(leader.archiver.isFinished)
    #expect(try target.restorableEntries() == [[1...7]])
  }

  @Test func aStoppingMemberDoesNotWaitForAFailingTarget() {
    leader.isTargetAway = true
    leader.apply(6...7)
    leader.step(.stop)
    #expect(leader.archiver.isFinished)
  }

  @Test func aDeletedArchiveIsBegunAgain() throws {
    for object in try target.list(prefix: "") { try target.delete(object.name) }
    leader.wait(milliseconds: 61_000)
    #expect(try target.restorableEntries() == [[5...5]])
  }

  // MARK: - Reading back

  /// The files are three segments and the snapshot.
  @Test(arguments: 1...3, [true, false])
  func anIdleMemberReplacesALostOrDamagedFile(file: Int, isLost: Bool) throws {
    leader.apply(6...7)
    leader.wait(milliseconds: 70_000)
    let path = try target.paths(endingIn: ".zst")[file]
    if isLost { try target.delete(path) } else { try target.flipBit(in: path) }
    leader.wait(milliseconds: isLost ? 960_000 : 88_200_000, tick: 60_000)
    #expect(leader.events.contains { if case .damaged = $0 { true } else { false } })
    #expect(leader.status.snapshot?.index == 7 && leader.status.isRestorable)
  }

  @Test func aSnapshotIsReplacedAgainOnlyAfterAPause() throws {
    leader.step(.request(BackupRequest(.snapshot, index: 5)))
    try target.flipBit(in: try target.paths(endingIn: ".db.zst")[1])
    leader.wait(milliseconds: 86_400_000, tick: 900_000)
    try target.flipBit(in: try #require(try target.paths(endingIn: ".db.zst").dropFirst(2).first))
    leader.apply(6...6)
    leader.step(.request(BackupRequest(.check, index: 6)))
    leader.wait(milliseconds: 1000)
    #expect(
      !leader.status.isRestorable && leader.status.damage != nil && leader.status.checkedIndex == 5)
    leader.wait(milliseconds: 60_000)
    #expect(leader.status.isRestorable && leader.status.checkedIndex == 6)
  }

  // MARK: - Settings

  @Test(arguments: [true, false])
  func aLeaderWithOtherSettingsChangesNothingUntilItIsTold(hasOtherKey: Bool) throws {
    let before = try target.paths()
    let other = ScriptedMember(2, leader: 2, on: target) {
      if hasOtherKey { $0.keyIDs = ["k2"] } else { $0.retention = nil }
    }
    other.apply(1...8)
    other.wait(milliseconds: 100_000)
    #expect(try target.paths() == before && other.prunes == 0)
    #expect(other.status.conflict != nil && !other.status.isRestorable)
    other.step(.request(BackupRequest(.reconfigure)))
    #expect(try target.restorableEntries() == [[1...8]] && other.status.conflict == nil)
  }

  @Test func aNewHistoryIsNoWayAroundTheKey() throws {
    let before = try target.paths()
    let other = ScriptedMember(2, leader: 2, on: target) { $0.keyIDs = ["k2"] }
    other.apply(20...21)
    #expect(try target.paths() == before)
    for path in before { try target.delete(path) }
    other.wait(milliseconds: 70_000)
    #expect(try target.paths() == [])
  }

  @Test func onlyAMemberThatKnewALostSettingsFileWritesItAgain() throws {
    let files = try target.paths(endingIn: ".info")
    try target.delete(files[0])
    let other = ScriptedMember(2, leader: 2, on: target) { $0.retention = nil }
    other.apply(1...5)
    #expect(other.status.conflict != nil)
    leader.wait(milliseconds: 80_000)
    #expect(try target.paths(endingIn: ".info") == files)
  }

  @Test(arguments: [7, 8, 12] as [LogIndex])
  func aCheckLeavesAHistoryThatACopyOfTheClusterHasContinued(last: LogIndex) throws {
    let copy = ScriptedMember(2, leader: 2, on: target)
    copy.apply(1...5)
    copy.apply(6...last, salt: 1)
    copy.wait(milliseconds: 700)
    leader.apply(6...8)
    leader.step(.request(BackupRequest(.check, index: 8)))
    leader.wait(milliseconds: 700)
    #expect(leader.status.history?.number == 2 && leader.status.checkedIndex == 8)
  }

  @Test func aKeyIsRotatedForwardsOnly() throws {
    let members = [["k2", "none"], ["k3", "k2"], ["k2", "k3"]].map { keys in
      let member = ScriptedMember(2, leader: 2, on: target) { $0.keyIDs = keys }
      member.apply(1...5)
      return member
    }
    #expect(members.map(\.status.isWriter) == [true, true, false])
    #expect(try target.paths(endingIn: ".db.zst").count == 3)
  }

  // MARK: - Several members

  @Test func aNewLeaderWritesWhatTheOldOneLeft() throws {
    let follower = ScriptedMember(2, on: target)
    follower.apply(1...8)
    follower.wait(milliseconds: 1000)
    #expect(try target.restorableEntries() == [[1...5]])
    follower.step(.leader(2))
    #expect(try target.restorableEntries() == [[1...8]])
  }

  @Test func aFollowerStepsInAndYields() throws {
    let follower = ScriptedMember(2, on: target)
    follower.apply(1...8)
    follower.wait(milliseconds: 7000)
    #expect(follower.status.isWriter)
    #expect(try target.restorableEntries() == [[1...8]])
    leader.apply(6...12)
    follower.apply(9...12)
    leader.wait(milliseconds: 700)
    follower.wait(milliseconds: 7000)
    #expect(!follower.status.isWriter)
    #expect(try target.restorableEntries() == [[1...12]])
  }

  @Test func aMemberThatInstallsASnapshotKeepsTheHistory() throws {
    let follower = ScriptedMember(2, on: target)
    follower.apply(1...6)
    leader.apply(6...20)
    leader.wait(milliseconds: 700)
    follower.step(.installed(20))
    follower.step(.leader(2))
    follower.apply(21...22)
    follower.wait(milliseconds: 700)
    #expect(try target.restorableEntries() == [[1...22]])
  }

  @Test func aFollowerLearnsTheProgressWithoutTheTargetUntilTheLeaderFails() throws {
    let follower = ScriptedMember(2, on: target)
    follower.leader = leader
    follower.apply(1...5)
    follower.isTargetAway = true
    for index in 6...30 as ClosedRange<LogIndex> {
      for member in [leader, follower] {
        member.apply(index...index)
        member.wait(milliseconds: 1000)
      }
    }
    #expect(follower.status.provedIndex == 30 && follower.status.bufferedBytes == 0)
    // The leader still responds, but has stopped applying entries.
    follower.isTargetAway = false
    follower.apply(31...32)
    follower.wait(milliseconds: 25_000)
    #expect(try target.restorableEntries() == [[1...32]])
  }

  @Test func aFollowerKeepsTheFolderCompleteWhenTheLeaderLosesItsMount() throws {
    let volume = CountingTarget()
    for path in try target.paths() { try volume.store(target.contents(of: path), as: path) }
    let follower = ScriptedMember(2, on: volume) { $0.paysForRequests = target.chargesForRequests }
    follower.leader = leader
    follower.apply(1...5)
    for member in [leader, follower] {
      member.apply(6...9)
      member.wait(milliseconds: 15_000)
    }
    #expect(try volume.restorableEntries() == [[1...9]])
  }

  @Test func aFollowerWithAFolderOfItsOwnIgnoresTheLeadersProgress() throws {
    let own = CountingTarget()
    let follower = ScriptedMember(2, on: own)
    follower.leader = leader
    follower.apply(1...5)
    follower.wait(milliseconds: 15_000)
    #expect(try own.restorableEntries() == [[5...5]])
  }

  // MARK: - Histories

  @Test(arguments: [3, 5, 9] as [LogIndex])
  func anotherClusterWithTheSameIDBeginsItsOwnHistory(last: LogIndex) throws {
    ScriptedMember(1, on: target).apply(1...last, salt: 1)
    #expect(try target.restorableEntries() == [[1...5], [last...last]])
  }

  @Test func anOldCopyOfTheDataDirectoryBeginsItsOwnHistory() throws {
    ScriptedMember(1, on: target).apply(1...3)
    #expect(try target.restorableEntries() == [[1...5], [3...3]])
  }

  @Test func aForcedClusterBeginsItsOwnHistory() throws {
    ScriptedMember(1, on: target, forcedAt: 5).apply(1...6)
    #expect(try target.restorableEntries() == [[1...5], [6...6]])
  }

  @Test func aFoundingEntryEndsTheHistory() throws {
    let change = ConfChange(kind: .removeNode, nodeID: 2).encoded()
    leader.apply([Entry(term: 3, index: 6, kind: .configurationChange, data: change)])
    leader.apply(7...8)
    #expect(try target.restorableEntries() == [[1...5], [8...8]])
  }

  @Test func aRestartedMemberContinuesFromItsWAL() throws {
    let log = (1...9).map { Entry(term: 2, index: $0, data: Bytes(repeating: 0, count: 1000)) }
    let restarted = ScriptedMember(1, on: target)
    restarted.apply(Archiver.recoverable(from: log, applied: 7))
    restarted.wait(milliseconds: 700)
    #expect(try target.restorableEntries() == [[1...7]])
    #expect(Archiver.recoverable(from: log, applied: 10).isEmpty)
  }
}
