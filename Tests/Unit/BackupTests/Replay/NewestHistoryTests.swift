import ApusBase
import Testing

@testable import ApusBackup

/// History 1 runs from revision 1 at second 1 to revision 50 at second 50.
@Suite struct NewestHistoryTests {
  private let target = CountingTarget()

  init() throws { try write(1, revisions: 1...50, seconds: 1...50) }

  private func id(_ number: UInt32) -> HistoryID { HistoryID(cluster: 1, number: number, nonce: 0) }

  private func position(_ revision: Int64, _ second: Int64) -> LogPosition {
    LogPosition(index: LogIndex(revision), revision: revision, time: second * 1000, mark: .unknown)
  }

  private func write(
    _ number: UInt32, revisions: ClosedRange<Int64>, seconds: ClosedRange<Int64>,
    hasSnapshot: Bool = true
  ) throws {
    let first = position(revisions.lowerBound, seconds.lowerBound)
    if hasSnapshot {
      try target.storeEmpty(SnapshotName(history: id(number), position: first, writer: 1))
    }
    let segment = SegmentName(
      folder: LogFolder(history: id(number), first: first.index, since: first.index),
      first: first.index, last: position(revisions.upperBound, seconds.upperBound), writer: 1)
    try target.store([], as: segment.path)
  }

  /// The history from which the newest state would be restored; nil if that is refused.
  private func chosen(_ name: String) -> UInt32? {
    try? Archive(target, observer: RecordingObserver()).history(named: name, for: .end) {
      $0.spans(.end)
    }
    .snapshot(for: .end).history.number
  }

  @Test(arguments: [true, false])
  func aSuccessorIsNeverPassedOver(hasSnapshot: Bool) throws {
    try write(2, revisions: 50...58, seconds: 60...70, hasSnapshot: hasSnapshot)
    #expect(chosen("") == nil && chosen("1/Newest") == (hasSnapshot ? 2 : nil))
    #expect(chosen("0001-00000000") == 1)
  }

  @Test(
    arguments: [(1...2, 10...11), (1...2, 60...61), (1...99, 60...61), (900...901, 10...11)]
      as [(ClosedRange<Int64>, ClosedRange<Int64>)])
  func aStrayClusterIsNotTheNewest(revisions: ClosedRange<Int64>, seconds: ClosedRange<Int64>)
    throws
  {
    try write(2, revisions: revisions, seconds: seconds)
    #expect(chosen("newest") == nil)
  }

  @Test(arguments: [true, false])
  func aLaterHistoryCountsEvenWithoutData(wasLost: Bool) throws {
    #expect(chosen("") == 1)
    if wasLost {
      try LossRecord(state: .lost, point: ArchivedPoint(id(2), position(58, 70))).write(to: target)
    } else {
      try SettingsFile(
        history: id(2), number: 1, settings: HistorySettings(keyID: "none", retention: nil)
      ).write(to: target)
    }
    #expect(chosen("") == nil && chosen("newest") == nil && chosen("0001-00000000") == 1)
  }

  @Test func aHistoryThatTwoCopiesHaveContinuedHasNoNewestState() throws {
    try target.delete(all: target.paths())
    let copies = [1, 2].map { ScriptedMember($0, leader: $0, on: target) }
    for copy in copies { copy.apply(1...5) }
    #expect(chosen("") == 1)
    for (salt, copy) in copies.enumerated() {
      copy.apply(6...8, salt: UInt8(salt))
      copy.wait(milliseconds: 700)
    }
    #expect(chosen("") == nil)
  }
}
