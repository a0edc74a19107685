import ApusBase
import Glibc
import Synchronization
import Testing

@testable import ApusBackup

/// Holds back one file until a whole window of files has been requested.
private final class GatedTarget: BackupTarget {
  let description = "gated"
  let parallelism = SegmentDownloads.window
  let opened = Mutex<[String]>([])
  private let inner: any BackupTarget
  private let held: String

  init(_ inner: any BackupTarget, holding held: String = "") {
    self.inner = inner
    self.held = held
  }

  var count: Int { opened.withLock { $0.count } }

  func open(_ name: String) throws(TargetError) -> any ObjectReader {
    opened.withLock { $0.append(name) }
    let deadline = ContinuousClock.now + .seconds(60)
    while name == held, count < SegmentDownloads.window {
      guard ContinuousClock.now < deadline else { throw TargetError(.unreachable, "no read-ahead") }
      usleep(1000)
    }
    return try inner.open(name)
  }

  func create(_ name: String) throws(TargetError) -> any ObjectWriter { try inner.create(name) }
  func delete(_ name: String) throws(TargetError) { try inner.delete(name) }
  func cancel() {}

  func list(prefix: String, recursive: Bool) throws(TargetError) -> TargetListing {
    try inner.list(prefix: prefix, recursive: recursive)
  }
}

@Suite struct SegmentDownloadsTests {
  @Test func filesAreFetchedAheadOnceAndWithinTheWindow() throws {
    let cluster = try ScriptedCluster()
    let names = try (0..<SegmentDownloads.window + 4).map { try cluster.archivePuts("\($0)") }
    let target = GatedTarget(cluster.target, holding: names[0].path)
    var downloads = SegmentDownloads(from: target)
    for index in names.indices {
      #expect(try downloads.first(of: names[index...]).name == names[index])
      #expect(target.count <= index + SegmentDownloads.window)
    }
    #expect(target.opened.withLock { $0.sorted() } == names.map(\.path))
  }

  @Test(arguments: [true, false]) func upkeepDoesNotWaitForOneFileAtATime(merges: Bool) throws {
    let inner = CountingTarget()
    let member = ScriptedMember(1, on: inner) { ($0.segmentsPerFolder, $0.retention) = (20, nil) }
    for index in 1...21 as ClosedRange<LogIndex> {
      member.apply(index...index)
      member.wait(milliseconds: 700)
    }
    let target = GatedTarget(inner, holding: try inner.paths(endingIn: ".log.zst")[1])
    let history = try #require(member.status.history)
    guard merges else {
      return #expect(try ReadBack(history: history, known: nil).run(on: target).index == 21)
    }
    let merge = LogMerge(
      settings: try inner.settingsFiles(of: history)[0], from: nil,
      current: try inner.logFolders(of: history)[1])
    _ = try merge.run(on: target)
    #expect(try inner.paths(endingIn: ".log.zst").count == 3)
  }

  @Test func aFailureWaitsForItsTurnAndNothingIsFetchedBeyondThePoint() throws {
    let cluster = try ScriptedCluster()
    let names = try ["a", "b", "c"].map { try cluster.archivePuts($0) }
    try cluster.target.delete(names[1].path)
    let target = GatedTarget(cluster.target)
    let point = RestorePoint.revision(names[0].last.revision)
    do {
      var downloads = SegmentDownloads(from: target)
      #expect(try downloads.first(of: names[...], upTo: point).name == names[0])
      #expect(targetError { try downloads.first(of: names[1...], upTo: point) }?.kind == .missing)
    }
    #expect(target.count == 2)
  }
}
