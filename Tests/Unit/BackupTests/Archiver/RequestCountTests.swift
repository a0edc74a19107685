import ApusBase
import RaftActor
import Testing

@testable import ApusBackup

/// The figures of docs/operate/backup-targets.md.
@Suite struct RequestCountTests {
  private let target = CountingTarget()

  /// With `APUS_BILL_DAYS`, it counts over that many days, once a day's retention is at work.
  /// Otherwise it counts only for 300 intervals.
  @Test(arguments: [(1, true, 28), (10, true, 3), (60, true, 0.6), (1, false, 0.25)])
  func monthlyBillOfThreeMembers(interval: Int, isBusy: Bool, dollarsMax: Double) throws {
    // The default interval makes so many files that its days are shortened to three hours.
    let day = isBusy && interval == 1 ? 3 * 3600 : 86_400
    let members = [1, 2, 3].map {
      ScriptedMember($0, on: target) {
        ($0.bufferBytes, $0.interval) = (128 << 20, .seconds(interval))
        $0.snapshotInterval = .seconds(6 * 3600)
        $0.retention = Retention(window: .seconds(day), snapshotInterval: $0.snapshotInterval)
      }
    }
    for member in members { member.leader = members[0] }
    var index: LogIndex = 0
    // The ticks are as long as they can be without changing the number of files.
    let tick = !isBusy || interval == 60 ? 5000 : interval == 1 ? 600 : 1200
    func run(seconds: Int) {
      for _ in 0..<seconds * 1000 / tick {
        index += 1
        for member in members {
          if isBusy || index == 1 { member.apply([Entry(term: 2, index: index, data: [0])]) }
          member.wait(milliseconds: tick, tick: tick)
        }
      }
    }
    let days = ProcessEnvironment.variables["APUS_BILL_DAYS"].flatMap { Int($0) }
    let seconds = days.map { $0 * day } ?? (isBusy ? 300 * interval : 86_400)
    run(seconds: days == nil ? 60 : day * 4 / 3)
    _ = target.takeCounts()
    run(seconds: seconds)
    let daily = target.takeCounts().mapValues { $0 * 86_400 / seconds }
    let prices = ["PUT": 0.005, "LIST": 0.005, "GET": 0.0004]
    let dollars = daily.reduce(0.0) { $0 + Double($1.value) * 30 / 1000 * (prices[$1.key] ?? 0) }
    print(
      "\(interval) s, \(isBusy ? "busy" : "idle"): \(daily.sorted { $0.key < $1.key }) a day, $\(dollars) a month"
    )
    #expect(dollars < dollarsMax)
    #expect(members.allSatisfy { $0.status.isRestorable && $0.status.losses.isEmpty })
    #expect(members[0].status.lag < .seconds(interval))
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
