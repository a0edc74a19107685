import ApusBase
import ApusStorage
import RaftActor
import StoreActor
import Testing

@testable import ApusBackup

@Suite struct RestoreTests {
  private let cluster: ScriptedCluster

  init() throws {
    cluster = try ScriptedCluster()
    try cluster.writeSnapshot()
  }

  @Test func everyRevisionHasTheClustersHash() throws {
    try cluster.apply([.put("a", "1"), .put("b", "1"), .delete(prefix: "none"), .put("a", "2")])
    try cluster.writeSegment()
    try cluster.apply([.delete(prefix: "b"), .compact(6), .put("c", "1")])
    try cluster.writeSnapshot()
    try cluster.apply([.put("d", "1"), .compact(7), .delete(prefix: "a")])
    try cluster.writeSegment()
    for revision in 2...cluster.position.revision {
      #expect(try cluster.restoredHash(.revision(revision)) == cluster.hashes[revision])
    }
    #expect(
      cluster.refusal(.revision(1)).contains("earliest point that can be reached is revision 2"))
    #expect(cluster.refusal(.revision(10)).contains("the backup ends at revision 9"))
    #expect(cluster.observer.warnings.isEmpty)
  }

  /// Beside etcd 3.5, Apus 0.7.0 applied a deletion without a login during an alarm, as that etcd did.
  @Test(arguments: [true, false])
  func aForbiddenDeletionIsReplayedAsItsWriterAppliedIt(isOlderWriter: Bool) throws {
    cluster.store.adopt(maxLearners: 1, leaseTTLMin: 1, imitatesOldestEtcd: isOlderWriter)
    let before = try cluster.apply(ScriptedCluster.Request.alarmWithUsersBesideEtcd35)
    let after = try cluster.apply([.delete(prefix: "first")])
    #expect((after.revision > before.revision) == isOlderWriter)
    try cluster.writeSegment { $0.settings.imitatesOldestEtcd = isOlderWriter }
    #expect(try cluster.restoredHash(.time(after.time)) == cluster.hashes[after.revision])
  }

  @Test func aTimeIncludesWhatWasAppliedUpToThen() throws {
    let first = try cluster.apply([.put("a", "1"), .put("a", "2")])
    let second = try cluster.apply([.put("a", "3")])
    try cluster.writeSegment()
    #expect(try cluster.restoredHash(.time(first.time - 1)).revision == 2)
    #expect(try cluster.restoredHash(.time(first.time)).revision == first.revision)
    #expect(try cluster.restoredHash(.time(second.time - 1)).revision == first.revision)
    #expect(cluster.observer.warnings.isEmpty)
    #expect(try cluster.restoredHash(.time(second.time)).revision == second.revision)
    #expect(cluster.refusal(.time(second.time + 1)).contains("use --to-revision 5"))
  }

  @Test func aRestoreFollowsFilesThatAreMergedWhileItRuns() throws {
    let names = try ["a", "b", "c", "d"].map { try cluster.archivePuts($0) }
    let readers = try (0..<3).map { _ in try cluster.reader() }
    try cluster.merge()
    #expect(try cluster.reader().files.segmentCount == 2)
    #expect(try readers[0].restore(to: .end).position.revision == 6)
    #expect(try readers[1].restore(to: .time(names[2].last.time - 1)).position.revision == 4)
    #expect(try readers[2].verify().problems == [] && cluster.observer.warnings == [])
  }

  @Test func inFormat1ATimeBeforeARestartIsRefused() throws {
    func writeFormat1() throws {
      try cluster.writeSegment {
        $0.name = SegmentName(
          folder: $0.name.folder, first: $0.name.first, last: $0.name.last, writer: 1)
      }
    }
    try writeFormat1()
    let live = try cluster.apply([.put("a", "1")])
    let recovered = try cluster.apply([
      .put("b", "1"), .init(kind: .clusterMemberAttributesSet, payload: []),
    ])
    try writeFormat1()
    #expect(try cluster.restoredHash(.time(live.time - 1)).revision == 2)
    #expect(cluster.refusal(.time(recovered.time - 1)).contains("the time of a restart"))
  }

  @Test func aMergeDoesNotHideADamagedFile() throws {
    let names = try ["a", "b", "c", "d", "e", "f"].map { try cluster.archivePuts($0) }
    try cluster.flipBit(in: names[2].path)
    try cluster.merge()
    #expect(try cluster.reader().files.segmentCount == 4)
    #expect(cluster.refusal(.end).contains("\(names[2].path) is damaged"))
  }

  @Test func theLastFileIsMissedIfItIsLostDuringARestore() throws {
    let names = try ["a", "b"].map { try cluster.archivePuts($0) }
    let reader = try cluster.reader()
    try cluster.target.delete(names[1].path)
    #expect(throws: ReplayError.self) { try reader.restore(to: .end) }
  }

  @Test func theNewestHistoryMayHaveAnotherClusterID() throws {
    try ScriptedCluster(
      history: 2, cluster: 7, start: cluster.position.time, scratch: cluster.scratch
    ).writeSnapshot()
    func newest() -> ClusterID? {
      try? cluster.archive().history(named: "newest") { _ in true }.id.cluster
    }
    #expect(newest() == 7)
    try cluster.archivePuts("both", "are", "running")
    #expect(newest() == nil)
  }

  @Test func aLeaseKeepsItsKeysAndEndsOnlyWhereTheLogEndsIt() throws {
    try cluster.apply([.grant(5, seconds: 1), .put("leased", "1", lease: 5)])
    try cluster.apply([.put("minutes later", "1")])
    let before = try cluster.apply([.grant(6, seconds: 1)])
    try cluster.apply([.revoke(5)])
    try cluster.writeSegment()
    func leases(at point: RestorePoint) throws -> [UInt8] {
      let restored = try cluster.reader().restore(to: point)
      defer { withExtendedLifetime(restored) {} }
      var found: [UInt8] = []
      try restored.backend.makeReadView().scan(.lease) { key, _ in
        found.append(key[7])
        return true
      }
      return found
    }
    #expect(try leases(at: .revision(before.revision)) == [5, 6])
    #expect(try leases(at: .end) == [6])
    #expect(try cluster.restoredHash(.end) == cluster.hashes[before.revision + 1])
  }

  @Test func thePagesOfAPrefixEndAtTheRevision() throws {
    try cluster.apply([.put("p/1", "old"), .put("q", "old"), .put("p/2", "new")])
    try cluster.writeSegment()
    let restored = try cluster.reader().restore(to: .revision(4))
    for (prefix, expected) in [("p/", ["p/1"]), ("", ["first", "p/1", "q"]), ("z", [])] {
      var cursor = try restored.keys(withPrefix: Bytes(prefix.utf8))
      var keys: [String] = []
      // The key is the message's first field.
      while let page = try restored.nextPage(of: &cursor) {
        keys += page.map { String(decoding: $0[2..<2 + Int($0[1])], as: UTF8.self) }
      }
      #expect(keys == expected)
    }
  }

  @Test func overlappingFilesOfTwoLeadersAreHarmless() throws {
    try cluster.archivePuts("a", "b")
    try cluster.apply([.put("c", "1")])
    try cluster.writeSegment(from: 3, writer: 2)
    try cluster.writeSegment(from: 4, writer: 3)
    try cluster.archivePuts("d")
    #expect(try cluster.restoredHash(.end) == cluster.hashes[6])
    #expect(try cluster.reader().verify().problems == [])
  }

  @Test func aDamagedFileIsNamedWithTheLatestPointBeforeIt() throws {
    try cluster.archivePuts("a")
    let damaged = try cluster.archivePuts("b")
    try cluster.archivePuts("c")
    try cluster.flipBit(in: damaged.path)
    for point in [RestorePoint.end, .revision(4), .revision(5), .time(damaged.last.time)] {
      let refusal = cluster.refusal(point)
      #expect(refusal.contains("\(damaged.path) is damaged") && refusal.contains("--to-revision 3"))
    }
    #expect(try cluster.restoredHash(.revision(3)) == cluster.hashes[3])
  }

  @Test func aMissingFileIsNamedByItsNeighbours() throws {
    let names = try ["a", "b", "c"].map { try cluster.archivePuts($0) }
    try cluster.target.delete(names[1].path)
    let refusal = cluster.refusal(.end)
    #expect(
      refusal.contains("entries 3 to 3 is missing, between \(names[0].path) and \(names[2].path)"))
    #expect(refusal.contains("--to-revision 3"))
  }

  @Test func otherFilesLeadAroundDamage() throws {
    let segment = try cluster.archivePuts("a")
    try cluster.writeSegment(from: 2, writer: 0)
    let snapshot = try cluster.writeSnapshot()
    try cluster.archivePuts("b")
    try cluster.flipBit(in: segment.path)
    try cluster.flipBit(in: snapshot.path)
    #expect(try cluster.restoredHash(.end) == cluster.hashes[4])
    #expect(cluster.observer.warnings.count == 2)
  }

  @Test func aSnapshotWhoseNameHasAnotherRevisionIsNotUsed() throws {
    let announced = try cluster.archivePuts("a").last
    try cluster.archivePuts("b")
    let snapshot = try cluster.writeSnapshot(named: announced)
    #expect(try cluster.restoredHash(.revision(3)) == cluster.hashes[3])
    #expect(cluster.observer.warnings.first?.hasPrefix(snapshot.path) == true)
  }

  @Test func aPointInAGapIsRefusedRatherThanReplacedByAnOlderOne() throws {
    try cluster.archivePuts("a")
    let skipped = try cluster.apply([.put("b", "1")])
    try cluster.apply([.put("c", "1")])
    cluster.skipEntries()
    try cluster.archivePuts("d")
    #expect(cluster.refusal(.end).contains("were not archived"))
    try cluster.writeSnapshot()
    for point in [RestorePoint.revision(skipped.revision), .time(skipped.time)] {
      #expect(cluster.refusal(point).contains("--to-revision 3. The backup resumes at revision 6"))
    }
    #expect(try cluster.restoredHash(.end) == cluster.hashes[6])
  }

  @Test func entriesOfAnotherClusterAreNotApplied() throws {
    try cluster.archivePuts("a")
    try cluster.apply([.put("b", "1")])
    let foreign = try cluster.writeSegment { $0.previousMark = EntryMark(rawValue: 99) }
    #expect(cluster.refusal(.end).contains("\(foreign.path) disagrees"))
  }

  @Test func aResultThatDiffersFromTheClustersIsRefused() throws {
    try cluster.apply([.put("a", "1")])
    try cluster.writeSegment {
      $0.hashes = [KeyValueHash(hash: 1, revision: 3, compactRevision: -1)]
    }
    #expect(cluster.refusal(.end).contains("but the cluster had 1"))
    #expect(try cluster.reader().restore(to: .end, checksHash: false).position.revision == 3)
    try cluster.apply([.put("b", "1")])
    try cluster.apply([.put("c", "1")])
    try cluster.writeSegment { $0.batches[0].revision = 3 }
    #expect(cluster.refusal(.end).contains("latest point at which they agree is revision 3"))
  }

  @Test func aHistoryIsChosenOnlyIfNoOtherCouldBeMeant() throws {
    try cluster.archivePuts("a", "b")
    try ScriptedCluster(history: 2, scratch: cluster.scratch).writeSnapshot()
    for name in ["notes.txt", "c1/other/file", "00000000000000c1/0001-00000007/log/readme"] {
      try cluster.target.store([1], as: name)
    }
    let archive = cluster.archive()
    func number(_ name: String, _ point: RestorePoint = .end) -> UInt32? {
      try? archive.history(named: name) { $0.spans(point) }.id.number
    }
    #expect(number("") == nil && number("c1") == nil && number("", .revision(2)) == nil)
    #expect(number("", .revision(4)) == 1)
    #expect(number("newest") == 1 && number("C1/Newest") == 1)
    #expect(number("0001-00000007") == 1 && number("00000000000000c1/0002-00000007/") == 2)
    #expect(number("0003-00000007") == nil)
  }
}
