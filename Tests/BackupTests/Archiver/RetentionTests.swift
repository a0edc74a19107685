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
    _ number: UInt32, _ indexes: ClosedRange<LogIndex>, cluster: ClusterID = 1
  ) throws -> HistoryID {
    let history = HistoryID(cluster: cluster, number: number, nonce: 0)
    let log = LogFolder(history: history, first: indexes.lowerBound, since: indexes.lowerBound)
    for index in stride(from: indexes.lowerBound, through: indexes.upperBound, by: 5) {
      let position = LogPosition(
        index: index, revision: Int64(index), time: 1000 * ArchiveTime(index), mark: .unknown)
      let first = max(index - 4, indexes.lowerBound)
      // Members come and go, so each file has another writer.
      try target.store(
        [], as: SegmentName(folder: log, first: first, last: position, writer: index).path)
      guard index.isMultiple(of: 10) else { continue }
      try target.store(
        [], as: SnapshotName(history: history, position: position, writer: index).path)
    }
    return history
  }

  private func prune(_ history: HistoryID, second: ArchiveTime) throws {
    #expect(try retention.prune(target, upTo: history, now: second * 1000))
  }

  @Test func theWholeWindowStaysRestorable() throws {
    try prune(try write(1, 10...65), second: 64)
    #expect(try target.restorableEntries() == [[30...65]])
    #expect(try target.list(prefix: "").count == 4 + 8)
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

  @Test func anOlderHistoryStaysUntilTheWindowHasPassedIt() throws {
    try write(1, 10...35)
    let history = try write(2, 40...65)
    try prune(history, second: 60)
    #expect(try target.restorableEntries() == [[30...35], [40...65]])
    try prune(history, second: 65)
    #expect(try target.restorableEntries() == [[40...65]])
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
