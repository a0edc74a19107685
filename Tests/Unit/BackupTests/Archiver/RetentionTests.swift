import ApusBase
import Testing

@testable import ApusBackup

/// Entry N is applied in second N. There is a snapshot every ten entries, and the window is 25 s.
@Suite struct RetentionTests {
  private let folder = ScratchFolder()
  private let target: any BackupTarget
  private let retention = Retention(window: .seconds(25), snapshotInterval: .seconds(10))

  init() throws { target = try folder.open() }

  @discardableResult
  private func write(
    _ number: UInt32, _ indexes: ClosedRange<LogIndex>, cluster: ClusterID = 1,
    isFormat1: Bool = false
  ) throws -> HistoryID {
    let history = HistoryID(cluster: cluster, number: number, nonce: 0)
    let log = LogFolder(history: history, first: indexes.lowerBound, since: indexes.lowerBound)
    for index in stride(from: indexes.lowerBound, through: indexes.upperBound, by: 5) {
      let position = LogPosition(
        index: index, revision: Int64(index), time: 1000 * ArchiveTime(index), mark: .unknown)
      let first = max(index - 4, indexes.lowerBound)
      let timing = SegmentTiming(kind: .exact, begin: position.time, clock: ClockID(process: 1))
      // Members come and go, so each file has another writer.
      try target.store(
        [],
        as: SegmentName(
          folder: log, first: first, last: position, writer: index, timing: isFormat1 ? nil : timing
        ).path)
      guard index.isMultiple(of: 10) else { continue }
      try target.storeEmpty(SnapshotName(history: history, position: position, writer: index))
    }
    try settings(history).write(to: target)
    return history
  }

  private func settings(_ history: HistoryID, number: UInt32 = 1) -> SettingsFile {
    SettingsFile(
      history: history, number: number,
      settings: HistorySettings(keyID: "none", retention: retention.window * number))
  }

  private func prune(_ history: HistoryID, second: ArchiveTime) throws {
    #expect(try retention.prune(target, under: settings(history), now: second * 1000))
  }

  private func storesSnapshot(at index: LogIndex, in history: HistoryID) throws -> Bool {
    let position = LogPosition(index: index, revision: 1, time: 64_000, mark: .unknown)
    let name = SnapshotName(history: history, position: position, writer: 1)
    let write = SnapshotWrite(name: name, retention: retention, settings: settings(history))
    let isStored = try write.run(on: target, now: 64_000) { try target.storeEmpty(name) }
    #expect(try target.snapshots(of: history).contains(name) == isStored)
    return isStored
  }

  @Test(arguments: [29, 30, 31, 65])
  func aLateSnapshotIsDroppedOnlyIfItHasExpired(index: LogIndex) throws {
    #expect(try storesSnapshot(at: index, in: try write(1, 10...65)) == (index >= 30))
  }

  @Test func aLateSnapshotIsStoredIfItsReplacementIsDamaged() throws {
    let history = try write(1, 30...65)
    try target.flipBit(in: target.snapshots(of: history)[0].path)
    #expect(try storesSnapshot(at: 29, in: history))
  }

  @Test func aLateSnapshotIsStoredIfTheRetentionHasChanged() throws {
    let history = try write(1, 30...65)
    try settings(history, number: 2).write(to: target)
    #expect(try storesSnapshot(at: 29, in: history))
  }

  @Test func theWholeWindowStaysRestorable() throws {
    try prune(try write(1, 10...65), second: 64)
    #expect(try target.restorableEntries() == [[30...65]])
    #expect(try target.list(prefix: "").count == 1 + 4 + 8)
  }

  /// Retention cannot tell a cluster that has long been idle from a clock that has jumped.
  @Test func aClockFarAheadDeletesLittle() throws {
    try prune(try write(1, 10...65), second: 1_000_000_000)
    #expect(try target.restorableEntries() == [[50...65]])
  }

  @Test func aClockFarBehindDeletesNothing() throws {
    try prune(try write(1, 10...65), second: 0)
    #expect(try target.restorableEntries() == [[10...65]])
  }

  @Test func anOlderHistoryStaysBecauseItsClusterMayBeIdle() throws {
    try write(1, 10...25)
    try prune(try write(2, 30...65), second: 65)
    #expect(try target.restorableEntries() == [[10...25], [40...65]])
  }

  @Test func nothingIsDeletedUnderOutdatedSettings() throws {
    let history = try write(1, 10...65)
    try settings(history, number: 2).write(to: target)
    try prune(history, second: 65)
    #expect(try target.restorableEntries() == [[10...65]])
  }

  @Test func nothingIsDeletedInFavourOfADamagedSnapshot() throws {
    let history = try write(1, 10...65)
    try target.flipBit(in: try target.snapshots(of: history)[3].path)
    #expect(throws: ArchiveError.self) {
      try retention.prune(target, under: settings(history), now: 65_000)
    }
    #expect(try target.restorableEntries() == [[10...65]])
  }

  @Test func nothingIsDeletedOnTheDayOfAnUpgrade() throws {
    let history = try write(1, 10...65, isFormat1: true)
    try prune(history, second: WallClock.seconds)
    #expect(try target.restorableEntries() == [[10...65]])
    try prune(history, second: WallClock.seconds + 90_000)
    #expect(try target.restorableEntries() == [[50...65]])
  }

  @Test func filesOfOthersStay() throws {
    let history = try write(1, 10...65)
    try write(2, 10...15)
    try write(1, 10...15, cluster: 2)
    let foreign = ["notes.txt", history.snapshotFolder + "/copy.db", history.logFolder + "/old/x"]
    for name in foreign { try target.store([], as: name) }
    try prune(history, second: 65)
    #expect(try target.restorableEntries() == [[40...65], [10...15], [10...15]])
    #expect(Set(try target.list(prefix: "").map(\.name)).isSuperset(of: foreign))
  }
}
