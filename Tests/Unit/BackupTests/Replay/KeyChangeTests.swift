import ApusBase
import Testing

@testable import ApusBackup

@Suite struct KeyChangeTests {
  private let cluster: ScriptedCluster

  init() throws {
    cluster = try ScriptedCluster()
    try cluster.writeSnapshot()
  }

  private func changes(
    prefix: String = "", times: ClosedRange<ArchiveTime> = 0 ... .max, isComplete: Bool = true
  ) throws -> [String] {
    var found: [KeyChange] = []
    let result = try cluster.reader().readChanges(prefix: Bytes(prefix.utf8), times: times) {
      found += $0
    }
    #expect(result == isComplete)
    return found.map {
      let (user, key) = (
        String(decoding: $0.user, as: UTF8.self), String(decoding: $0.key, as: UTF8.self)
      )
      return "\($0.revision) \(user) \($0.operation) \(key)"
    }
  }

  @Test func theLogShowsEffectsRatherThanRequests() throws {
    try cluster.apply([
      .ifAbsent("a/1", then: .put("a/1", "1"), else: .put("a/2", "1")).by("ann"),
      .ifAbsent("a/1", then: .put("a/1", "1"), else: .put("a/2", "1")).by("bob"),
      .put("refused", "1", lease: 9), .delete(prefix: "a/").by("eve"), .grant(9, seconds: 5),
      .put("b", "1", lease: 9), .revoke(9).by("root"), .compact(7),
    ])
    try cluster.writeSegment()
    let belowA = ["3 ann put a/1", "4 bob put a/2", "5 eve delete a/1", "5 eve delete a/2"]
    #expect(try changes() == belowA + ["6  put b", "7 root leaseEnd(9) b"])
    #expect(try changes(prefix: "a/") == belowA)
  }

  @Test func timesSelectChangesOnBothSidesOfASnapshot() throws {
    let first = try cluster.archivePuts("a", "b").last
    try cluster.writeSnapshot()
    let second = try cluster.archivePuts("c").last
    try cluster.archivePuts("d")
    #expect(try changes(times: first.time...second.time) == ["4  put b", "5  put c"])
    #expect(try changes(times: first.time + 1 ... .max) == ["5  put c", "6  put d"])
    #expect(cluster.observer.warnings.isEmpty)
    #expect(try changes(times: 1...first.time) == ["3  put a", "4  put b"])
    #expect(cluster.observer.warnings.first?.contains("the backup begins there") == true)
  }

  @Test func withoutASnapshotTheLogFailsRatherThanBeingEmpty() throws {
    try cluster.archivePuts("a")
    try cluster.flipBit(in: try cluster.reader().files.ranges[0].snapshots[0].path)
    #expect(throws: ReplayError.self) { try changes() }
  }

  @Test func theLogContinuesBehindAGapAndReportsIt() throws {
    try cluster.archivePuts("a")
    try cluster.flipBit(in: try cluster.archivePuts("b").path)
    let resumed = try cluster.writeSnapshot().position
    try cluster.archivePuts("c")
    #expect(try changes(isComplete: false) == ["3  put a", "5  put c"])
    #expect(cluster.observer.warnings.last?.contains("changes after revision 3") == true)
    #expect(try changes(times: resumed.time + 1 ... .max) == ["5  put c"])
  }
}
