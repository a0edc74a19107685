import ApusBase
import Testing

@testable import ApusBackup

/// The figures of docs/operate/backup-targets.md.
@Suite struct RequestCountTests {
  private let target = CountingTarget()

  @Test(arguments: [true, false]) func requestsPerDayOfThreeMembers(isBusy: Bool) throws {
    let members = [1, 2, 3].map { ScriptedMember($0, on: target) { $0.bufferBytes = 128 << 20 } }
    let minutes: LogIndex = 12
    for tick in 1...(minutes + 1) * 600 {
      if tick == 600 { _ = target.takeCounts() }
      for member in members {
        if isBusy || tick == 1 { member.apply(tick...tick) }
        member.wait(milliseconds: 100)
      }
    }
    let daily = target.takeCounts().mapValues { $0 * 24 * 60 / Int(minutes) }
    print("requests per day, \(isBusy ? "busy" : "idle"): \(daily.sorted { $0.key < $1.key })")
    #expect(daily["LIST", default: 0] < (isBusy ? 30_000 : 10_000))
    #expect(daily["PUT", default: 0] <= (isBusy ? 145_000 : 0))
    #expect(try target.paths().count < 400)
  }

  @Test func aRestoreListsOnlyTheFoldersThatItNeeds() throws {
    let member = ScriptedMember(1, on: target) {
      ($0.segmentsPerFolder, $0.snapshotInterval) = (1, .seconds(3))
    }
    for index in 1...100 as ClosedRange<LogIndex> {
      member.apply(index...index)
      member.wait(milliseconds: 1000)
    }
    let archive = Archive(target, observer: RecordingObserver())
    _ = target.takeCounts()
    let files = try archive.history(named: "abc", for: .revision(50)) { _ in true }
    #expect(try files.snapshot(for: .revision(50)).position.index == 49)
    #expect(target.takeCounts() == ["LIST": 8])
    #expect(try archive.histories(named: "abc")[0].segmentCount == 100)
    #expect(target.takeCounts() == ["LIST": 10])
  }
}
