import ApusBase
import Synchronization
import Testing

@testable import ApusBackup

@Suite struct LossTests {
  private static let hour: ArchiveTime = 3_600_000

  private let target = CountingTarget()
  /// Has archived entries 1 to 5, with snapshots of both.
  private let first: ScriptedMember

  init() {
    first = ScriptedMember(1, on: target)
    first.apply(1...1)
    first.apply(2...5)
    first.step(.request(BackupRequest(.snapshot, index: 5)))
    first.wait(milliseconds: 700)
  }

  private func start(
    _ id: MemberID, remembering points: [ArchivedPoint], on other: CountingTarget? = nil,
    with entries: ClosedRange<LogIndex> = 1...8
  ) -> ScriptedMember {
    let member = ScriptedMember(id, leader: id, on: other ?? target, remembered: points)
    member.epoch = 10_000
    member.apply(entries)
    member.wait(milliseconds: 1000)
    return member
  }

  @Test func anEmptiedTargetIsReportedByEveryLaterLeaderUntilThatIsAccepted() throws {
    try target.delete(all: target.paths())
    let restarted = start(2, remembering: first.remembered)
    #expect(restarted.status.isRestorable && restarted.status.losses.lossTexts.count == 1)
    let newcomer = start(3, remembering: [])
    #expect(newcomer.status.losses == restarted.status.losses)
    newcomer.step(.request(BackupRequest(.acceptLoss)))
    #expect(newcomer.status.losses == [])
    #expect(start(4, remembering: first.remembered).status.losses == [])
    try target.delete(all: target.paths())
    newcomer.step(.request(BackupRequest(.check, index: 8)))
    #expect(newcomer.status.losses.lossTexts.count == 1)
  }

  @Test(arguments: [true, false])
  func aBusyWriterReportsALossUntilTheFilesAreBack(losesAll: Bool) throws {
    let paths = losesAll ? try target.paths() : [try target.paths(endingIn: ".db.zst")[0]]
    let files = try paths.map(target.contents)
    try target.delete(all: paths)
    first.apply(6...7)
    first.wait(milliseconds: 80_000)
    #expect(first.status.isRestorable && first.status.losses.lossTexts.count == 1)
    for (path, file) in zip(paths, files) { try target.store(file, as: path) }
    first.step(.request(BackupRequest(.check, index: 7)))
    #expect(first.status.losses == [])
    try target.delete(all: paths)
    first.step(.request(BackupRequest(.check, index: 6)))
    #expect(first.status.losses.lossTexts.count == 1)
  }

  @Test func aTargetThatReturnsFromAnOlderCopyIsReported() throws {
    try target.delete(all: target.paths().filter { $0.contains("/0000000000000005-") })
    #expect(start(2, remembering: first.remembered, with: 7...8).status.losses.lossTexts.count == 1)
  }

  @Test func aLaterSegmentDoesNotHideALossAndAcceptingItHidesNoOther() throws {
    try target.delete(all: target.paths().filter { $0.contains("/0000000000000005-") })
    first.apply(6...7)
    first.wait(milliseconds: 80_000)
    #expect(first.status.losses.map(\.position.index) == [5])
    first.step(.request(BackupRequest(.acceptLoss)))
    try target.delete(target.paths(endingIn: ".db.zst")[0])
    first.step(.request(BackupRequest(.check, index: 7)))
    #expect(first.status.losses.map(\.position.index) == [1])
  }

  @Test func anOpenLossHidesNoLaterOneAndOnlyTheReportedOneIsAccepted() throws {
    try target.delete(target.paths(endingIn: ".db.zst")[0])
    first.step(.request(BackupRequest(.check, index: 5)))
    #expect(first.status.losses.map(\.position.index) == [1])
    try target.delete(all: target.paths().filter { $0.contains("/0000000000000005-") })
    first.step(.request(BackupRequest(.acceptLoss)))
    #expect(first.status.losses.map(\.position.index) == [5])
  }

  @Test func aVolumeThatIsMountedLateHasLostNothing() {
    let unmounted = start(2, remembering: first.remembered, on: CountingTarget())
    #expect(unmounted.status.losses.lossTexts.count == 1)
    #expect(start(3, remembering: unmounted.remembered).status.losses == [])
  }

  @Test func deletingAnEarlierHistoryIsNoLoss() throws {
    let old = try target.paths()
    let successor = start(2, remembering: first.remembered, with: 20...21)
    try target.delete(all: old)
    #expect(start(3, remembering: successor.remembered, with: 20...22).status.losses == [])
  }

  private func outliveRetention(on member: ScriptedMember) {
    for index in 9...43 as ClosedRange<LogIndex> {
      member.apply(index...index)
      member.wait(milliseconds: 3_600_000, tick: 1_800_000)
    }
  }

  /// Stores the newest snapshot again, as if another member had taken it at `index` and `time`.
  private func addSnapshot(at index: LogIndex, time: (ArchiveTime) -> ArchiveTime) throws {
    let newest = try #require(target.snapshots(of: first.remembered[0].history).last)
    let position = LogPosition(
      index: index, revision: 1, time: time(newest.position.time), mark: newest.position.mark)
    let name = SnapshotName(history: newest.history, position: position, writer: 3)
    try target.store(target.contents(of: newest.path), as: name.path)
  }

  private func losses(among points: [ArchivedPoint], now: ArchiveTime) throws -> [ArchivedPoint] {
    let history = points[0].history
    let audit = LossAudit(
      cluster: history.cluster, expected: points, own: history, retention: .zero, accepted: [],
      mayWrite: false)
    return try audit.run(on: target) { now }.losses
  }

  @Test func aLeaderThatWakesAfterTheRetentionStoresNoSnapshotOfItsOldState() throws {
    let (points, successor) = (first.remembered, start(2, remembering: []))
    outliveRetention(on: successor)
    let snapshots = try target.snapshots(of: points[0].history)
    (first.epoch, first.isCutOff) = (successor.time, true)
    first.apply(6...6)
    #expect(try target.snapshots(of: points[0].history) == snapshots)
    #expect(first.status.snapshot == snapshots.last?.position && first.status.failedUpkeep == [])
    #expect(try losses(among: points, now: first.time) == [] && first.status.losses == [])
  }

  /// The cluster has been idle, so the wrong time is both expired and later than the lost snapshot.
  @Test(arguments: [24, 2]) func aSnapshotFromASlowClockHidesNoLoss(formerHours: Int) throws {
    let oldest = first.remembered[0]
    let former = HistorySettings(keyID: "none", retention: .seconds(3600 * formerHours))
    try SettingsFile(history: oldest.history, number: 0, settings: former).write(to: target)
    try addSnapshot(at: 6) { _ in 99 * Self.hour }
    try addSnapshot(at: 7) { _ in 50 * Self.hour }
    try target.delete(all: target.snapshots(of: oldest.history).prefix(2).map(\.path))
    #expect(try losses(among: [oldest], now: 100 * Self.hour) == [oldest])
  }

  /// Retention deletes the oldest files first.
  @Test func aHoleAfterAnEarlierSnapshotIsALossHoweverOldItIs() throws {
    let newest = first.remembered[1]
    try addSnapshot(at: 6) { $0 + 1 }
    try target.delete(all: target.paths().filter { $0.contains("/0000000000000005-") })
    try addSnapshot(at: 7) { $0 + 50 * Self.hour }
    #expect(try losses(among: [newest], now: 100 * Self.hour) == [newest])
  }

  @Test func retentionIsNoLossEvenToAMemberThatWasAway() throws {
    let points = first.remembered
    first.apply(6...8)
    outliveRetention(on: first)
    #expect(try target.restorableEntries()[0][0].lowerBound > 5 && first.status.losses == [])
    #expect(start(2, remembering: points, with: 1...43).status.losses == [])
  }

  /// Under a bucket lock, merging leaves the small files to retention.
  @Test(arguments: [TargetError.Kind.refused, .locked])
  func failedDeletionsAreReportedUntilOneSucceeds(kind: TargetError.Kind) {
    let target = CountingTarget()
    target.deletionError.withLock { $0 = kind }
    let member = ScriptedMember(1, on: target) {
      ($0.segmentsPerFolder, $0.snapshotInterval) = (5, .seconds(10))
      $0.retention = Retention(window: .seconds(10), snapshotInterval: .seconds(10))
    }
    for index in 1...35 as ClosedRange<LogIndex> {
      member.apply(index...index)
      member.wait(milliseconds: 1000)
    }
    #expect(member.status.failedUpkeep == (kind == .locked ? [.prune] : [.prune, .merge]))
    target.deletionError.withLock { $0 = nil }
    member.wait(milliseconds: 11_000)
    #expect(member.status.failedUpkeep == [])
  }
}
