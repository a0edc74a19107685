import ApusBase
import ApusCompatibility
import StoreActor
import Testing

@testable import ApusMember

@Suite struct ExportScheduleTests {
  private var schedule = ExportSchedule(ageMax: .seconds(3600))
  private var store = ExportSchedule.Point(
    index: 10, entryBytes: 0, membership: Membership(), alarms: [])

  init() { schedule.succeeded(at: store, missedSince: nil, now: .zero) }

  /// The first second, within a day, at which an export is due.
  private func dueTime(bytesMax: Int64 = .max) -> Int? {
    var schedule = schedule
    return (0..<86_400).first {
      schedule.isDue(at: store, bytesMax: bytesMax, now: .zero + .seconds($0))
    }
  }

  @Test func anIdleMemberNeverExports() { #expect(dueTime() == nil) }

  @Test mutating func changesWaitForTheirAgeOrTheirSize() {
    (store.index, store.entryBytes) = (11, 999)
    #expect(dueTime() == 3600)
    #expect(dueTime(bytesMax: 900) == 10)
    store.entryBytes = 64 << 20
    #expect(dueTime() == 10)
  }

  @Test mutating func etcdIsNotLeftToReplayAVersion() {
    store.membership.versions.clusterVersion = "3.6.0"
    #expect(dueTime() == 0)
  }

  @Test mutating func aSnapshotWaitsForASegmentOrARewrittenStore() {
    #expect(schedule.needsSnapshot(at: store))
    schedule.recordedSnapshot(at: store)
    (store.index, store.entryBytes) = (11, 1 << 20)
    #expect(!schedule.needsSnapshot(at: store))
    store.generation += 1
    #expect(schedule.needsSnapshot(at: store) && dueTime() == 0)
  }

  @Test mutating func failedExportsBackOff() {
    for _ in 1...3 { schedule.failed(hasWritten: true, now: .zero) }
    #expect(dueTime() == 40)
  }
}
