import ApusBase
import Glibc
import Testing

@testable import RaftActor

/// What is on the disk when a call returns. Only the mark in the owner file may follow later.
@Suite struct WALSyncTests {
  private let fixture: LogFixture
  private let moreThanASegment = LogFixture.entries(1...5, bytes: 1_000)

  init() throws { fixture = try LogFixture(segmentBytes: 4096) }

  private var unsynced: [String] {
    get throws { try fixture.disk.unsynced(in: LogFixture.directory) }
  }

  /// Ends the process in the middle of a write.
  private static func tearTail(of log: WriteAheadLog, on disk: MemoryFileSystem) throws {
    log.append(hardState: nil, entries: [LogFixture.entry(log.lastIndex + 1)])
    try log.flush(sync: false)
    disk.endProcess()
    disk.edit(log.tail.path) { $0.removeLast($0.count - log.position + 20) }
  }

  @Test func aNewLogAndAClosedOneAreDurable() throws {
    let log = try fixture.create()
    #expect(try unsynced == [])
    log.append(hardState: nil, entries: LogFixture.entries(1...3))
    try log.close()
    #expect(try unsynced == [])
  }

  @Test func aChangeOfSegmentsIsDurable() throws {
    let log = try fixture.create()
    log.append(hardState: nil, entries: moreThanASegment)
    try log.flush(sync: false)
    #expect(try log.segmentCount == 2 && unsynced == [WALOwnerFile.name])
    log.release(through: 7)
    #expect(try log.purge(keep: 1) == 1 && unsynced == [WALOwnerFile.name])
  }

  @Test func aStartSyncsADirectoryThatHasJustBeenCopied() throws {
    let log = try fixture.create()
    log.append(hardState: nil, entries: moreThanASegment)
    try log.flush(sync: true)
    try log.close()
    let (disk, copy) = (fixture.disk, "/data/copy")
    try disk.makeDirectory(copy)
    for name in try disk.list(LogFixture.directory) {
      let file = try disk.open("\(copy)/\(name)", create: true)
      let content = disk.content("\(LogFixture.directory)/\(name)")
      _ = try content.withUnsafeBytes { try disk.write(file, $0, at: 0) }
    }
    _ = try WriteAheadLog.open(directory: copy, options: fixture.options, fileSystem: disk)
    #expect(try disk.unsynced(in: copy).allSatisfy { $0 == WALOwnerFile.name })
  }

  @Test func theCopyOfATornTailIsDurableBeforeTheTailIsRepaired() throws {
    try Self.tearTail(of: fixture.create(), on: fixture.disk)
    // The first two writes are those of the owner file and of the copy.
    fixture.disk.faults[.write] = (3, EIO)
    #expect(walError { _ = try fixture.open() } != nil)
    #expect(try fixture.disk.exists(fixture.path() + ".broken") && unsynced == [])
  }

  @Test func aTailThatHasShrunkIsNotWrittenBack() throws {
    fixture.disk.addFile("/data/tail", [1, 2, 3])
    let file = try fixture.disk.open("/data/tail", create: false)
    let storage = WALStorage(files: fixture.disk)
    #expect(walError { try storage.rewrite(file, "/data/tail", 0..<8) } != nil)
    #expect(fixture.disk.content("/data/tail") == [1, 2, 3])
  }

  /// Each call of a log's life fails in turn.
  @Test(arguments: [MemoryFileSystem.Operation.sync, .syncDirectory, .write, .rename, .truncate])
  func noFailedCallIsPassedOver(operation: MemoryFileSystem.Operation) throws {
    for call in 1... {
      let fixture = try LogFixture(segmentBytes: 4096, slackBytes: 512, unsyncedBytesMax: 2048)
      fixture.disk.faults[operation] = (call, EIO)
      let error = walError {
        let first = try fixture.create()
        first.append(hardState: HardState(term: 1, commit: 5), entries: moreThanASegment)
        try first.flush(sync: true)
        try Self.tearTail(of: first, on: fixture.disk)
        let second = try fixture.open().log
        second.release(through: 7)
        _ = try second.purge(keep: 1)
        try second.close()
      }
      guard fixture.disk.faults.isEmpty else { return #expect(error == nil && call > 1) }
      if case .io(_, _, EIO) = error { continue }
      Issue.record("call \(call): \(String(describing: error))")
    }
  }
}
