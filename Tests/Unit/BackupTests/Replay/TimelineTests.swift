import ApusBase
import RaftActor
import Synchronization
import Testing

@testable import ApusBackup

/// Times are in seconds. Each boot of the member writes three entries, ten seconds apart.
@Suite final class TimelineTests {
  private static let epoch: ArchiveTime = 1_000_000_000

  private let target = CountingTarget()
  private var hasTargetClock = true
  private var log: [Entry] = []
  private var second: ArchiveTime = 0

  private var now: ArchiveTime { Self.epoch + 1000 * second }

  private func wait(_ seconds: ArchiveTime, on member: ScriptedMember? = nil) {
    member?.wait(milliseconds: Int(seconds) * 1000)
    second += seconds
    let time = hasTargetClock ? now : nil
    target.time.withLock { $0 = time }
  }

  private func write(on member: ScriptedMember) {
    for _ in 0..<3 {
      wait(9, on: member)
      let index = LogIndex(log.count + 1)
      log.append(
        Entry(
          term: 2, index: index,
          data: InternalRequestEnvelope.wrap(.put, payload: [], requestID: index)))
      member.apply(Array(log.suffix(1)))
      wait(1, on: member)
    }
  }

  /// Writes at 10, 20 and 30 seconds after `start`.
  @discardableResult
  private func boot(at start: ArchiveTime, clockError: ArchiveTime = 0) -> ScriptedMember {
    wait(start + 1 - second)
    let member = ScriptedMember(MemberID(second), leader: 0, on: target)
    member.epoch = now + 1000 * clockError
    if !log.isEmpty { member.apply(log) }
    member.step(.leader(MemberID(second)))
    write(on: member)
    return member
  }

  /// Gives all files the present time of the target.
  private func copyFiles() throws {
    for path in try target.paths() {
      let file = try target.contents(of: path)
      try target.delete(path)
      try target.store(file, as: path)
    }
  }

  private func timeline(at reader: ArchiveTime = 100_000) throws -> Timeline {
    try Archive(target, observer: RecordingObserver()).histories(named: "")[0].timeline(
      now: Self.epoch + 1000 * reader)
  }

  /// Nil for a time that is refused.
  private func entries(at seconds: ArchiveTime..., reader: ArchiveTime = 100_000) throws
    -> [LogIndex?]
  {
    try seconds.map { Self.epoch + 1000 * $0 }.map { time in
      try timeline(at: reader).segment(at: time).map { try target.lastEntry(at: time, in: $0) }
    }
  }

  @Test func anOrderlyRestartLeavesNoDoubt() throws {
    boot(at: 0)
    boot(at: 100)
    #expect(try entries(at: 5, 10, 25, 70, 115, 130, 131) == [nil, 1, 2, 3, 4, 6, nil])
  }

  @Test func entriesFromTheWALHaveNoTimes() throws {
    let member = boot(at: 0)
    member.isTargetAway = true
    write(on: member)
    boot(at: 100)
    #expect(try entries(at: 30, 35, 55, 100, 105, 115) == [3, nil, nil, nil, 6, 7])
    let doubt = try timeline().doubt(at: Self.epoch + 55_000)
    #expect(doubt?.firstRevision == 3 && doubt?.lastRevision == 6)
  }

  @Test func aMemberThatWasCutOffKnowsWhenItWasLastCurrent() throws {
    let member = boot(at: 0)
    wait(100, on: member)
    member.isCutOff = true
    write(on: member)
    member.isCutOff = false
    write(on: member)
    #expect(try entries(at: 125, 135, 155, 165) == [3, nil, nil, 6])
  }

  /// The smaller errors leave the times in order, so only the target's clock shows them.
  @Test(arguments: [-5000, -300, -45, -3, 3, 45, 300, 5000] as [ArchiveTime], 0..<3)
  func onlyTheBootWithAWrongClockIsRefused(error: ArchiveTime, wrong: Int) throws {
    for number in 0..<3 {
      boot(at: 1000 * ArchiveTime(number), clockError: number == wrong ? error : 0)
    }
    var expected: [LogIndex?] = [2, 5, 8]
    expected[wrong] = nil
    #expect(try entries(at: 25, 1025, 2025) == expected)
  }

  /// The times of a late copy are no witness either.
  @Test(arguments: [-5000, 5000] as [ArchiveTime], [false, true])
  func withoutAWitnessBothSidesOfAStepBackAreRefused(error: ArchiveTime, isCopied: Bool) throws {
    hasTargetClock = isCopied
    boot(at: 0)
    boot(at: 1000, clockError: error)
    boot(at: 2000)
    wait(10_000)
    if isCopied { try copyFiles() }
    #expect(try entries(at: 25, 1025, 2025) == (error < 0 ? [nil, nil, 8] : [2, nil, nil]))
    if error > 0 { #expect(try entries(at: 25, 1025, 2025, reader: 3000) == [2, nil, 8]) }
  }

  @Test(arguments: [-600, 10] as [ArchiveTime])
  func theOnlyClockIsComparedWithTheTargets(error: ArchiveTime) throws {
    boot(at: 1000, clockError: error)
    #expect(try entries(at: 1025, 1025 + error) == [nil, nil])
  }

  @Test(arguments: [-2500, 2500] as [ArchiveTime])
  func aSmallStepLeavesTheRightClockTrusted(milliseconds: ArchiveTime) throws {
    let member = boot(at: 0)
    member.epoch += milliseconds
    write(on: member)
    #expect(try entries(at: 25, 55) == [2, nil])
  }

  @Test func aLongFileOfFormat1DoesNotOverrideExactTimes() throws {
    let history = try #require(boot(at: 0).status.history)
    let last = LogPosition(index: 5, revision: 5, time: Self.epoch + 100_000, mark: .unknown)
    let folder = LogFolder(history: history, first: 1, since: 1)
    try target.store([], as: SegmentName(folder: folder, first: 1, last: last, writer: 1).path)
    #expect(try entries(at: 25, 50) == [2, nil])
  }

  @Test func aClockThatIsSetForwardWasSlow() throws {
    hasTargetClock = false
    boot(at: 0)
    let member = boot(at: 1000, clockError: -900)
    member.epoch += 900_000
    write(on: member)
    #expect(try entries(at: 25, 125, 1025, 1055) == [2, nil, nil, 8])
  }

  @Test func aCopyOfARunningBackupKeepsItsTimes() throws {
    boot(at: 0)
    let member = boot(at: 1000)
    wait(1000, on: member)
    write(on: member)
    try copyFiles()
    #expect(try entries(at: 25, 1025) == [2, 5])
  }
}
