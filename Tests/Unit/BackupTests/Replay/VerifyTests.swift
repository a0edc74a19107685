import RaftActor
import StoreActor
import Testing

@testable import ApusBackup

@Suite struct VerifyTests {
  private let cluster: ScriptedCluster

  init() throws {
    cluster = try ScriptedCluster()
    try cluster.writeSnapshot()
  }

  private func problems() throws -> [String] { try cluster.reader().verify().problems }

  @Test func anIntactHistoryMatchesHashesAndLaterSnapshots() throws {
    try cluster.archivePuts("a", "a")
    try cluster.apply([.compact(4)])
    try cluster.writeSnapshot()
    try cluster.archivePuts("b")
    let result = try cluster.reader().verify()
    #expect(result.problems == [])
    #expect(result.fileCount == 4 && result.entryCount == 4 && result.hashCount == 3)
  }

  @Test func aWrongHashIsFoundEvenIfACompactionFollows() throws {
    try cluster.apply([.put("a", "1")])
    try cluster.writeSegment {
      $0.hashes = [KeyValueHash(hash: 1, revision: 3, compactRevision: -1)]
    }
    try cluster.apply([.put("a", "2"), .compact(4)])
    try cluster.writeSegment()
    #expect(cluster.refusal(.end).isEmpty)
    #expect(try problems().first?.contains("but the cluster had 1") == true)
  }

  @Test func aSnapshotThatDiffersFromTheReplayIsFound() throws {
    try cluster.apply([.put("a", "1")])
    try cluster.writeSegment { segment in
      let data = segment.batches[1].entries[0].data
      segment.batches[1].entries[0].data = data.map { $0 == UInt8(ascii: "1") ? $0 + 1 : $0 }
      segment.hashes = []
    }
    let snapshot = try cluster.writeSnapshot()
    #expect(try problems().first?.contains("but \(snapshot.path) had") == true)
  }

  @Test func damageIsFoundInFilesThatARestoreDoesNotNeed() throws {
    let old = try cluster.archivePuts("a")
    let snapshot = try cluster.writeSnapshot()
    let overlapped = try cluster.archivePuts("b")
    try cluster.writeSegment(from: overlapped.first, writer: 2)
    try cluster.writeSnapshot()
    let damaged = [old.path, snapshot.path, overlapped.path]
    for path in damaged { try cluster.flipBit(in: path) }
    #expect(cluster.refusal(.end).isEmpty)
    #expect(try problems().map { String($0.prefix { $0 != " " }) } == damaged)
  }

  @Test func filesThatExpireMeanwhileAreNoProblem() throws {
    let expired = try cluster.archivePuts("a")
    let reader = try cluster.reader()
    try cluster.archivePuts("b")
    try cluster.writeSnapshot()
    try cluster.archivePuts("c")
    for path in [reader.files.ranges[0].snapshots[0].path, expired.path] {
      try cluster.target.delete(path)
    }
    let result = try reader.verify()
    #expect(result.problems == [] && result.entryCount == 1)
  }

  @Test func aLostFileIsAProblem() throws {
    let lost = try cluster.archivePuts("a")
    try cluster.archivePuts("b")
    try cluster.writeSnapshot()
    try cluster.target.delete(lost.path)
    #expect(try problems().first?.contains("is missing") == true)
  }

  @Test func aRecordedGapIsAProblemUntilASnapshotEndsIt() throws {
    try cluster.archivePuts("a")
    try cluster.apply([.put("b", "1")])
    cluster.skipEntries()
    try cluster.archivePuts("c")
    #expect(try problems().first?.contains("were not archived") == true)
    try cluster.writeSnapshot()
    #expect(try problems() == [])
  }
}
