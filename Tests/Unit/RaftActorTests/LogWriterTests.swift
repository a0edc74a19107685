import ApusActors
import ApusBase
import ApusTestSupport
import Glibc
import Synchronization
import Testing

@testable import RaftActor

/// Raft and the export for etcd rely on what the writer says about the disk.
@Suite struct LogWriterTests {
  private enum Report { case persisted, failed, lacksRoom }

  private final class Host: LogHost {
    let reports = Mutex<[Report]>([])

    func persisted(_ sequence: UInt64) { reports.withLock { $0.append(.persisted) } }
    func failed(_ error: WALError) { reports.withLock { $0.append(.failed) } }
    func lacksRoom(waiting: Int, _ error: WALError) { reports.withLock { $0.append(.lacksRoom) } }
    func entriesRead(_ result: Result<[Entry], WALError>, for request: EntryRequest) {}
    func mayRetain(bytes: Int) -> Bool { true }
    func measured(_ measure: LogMeasure) {}
  }

  private let host = Host()
  private let executor = StepExecutor()
  private let disk: MemoryFileSystem
  private let writer: LogWriter

  init() throws {
    let fixture = try LogFixture()
    disk = fixture.disk
    disk.refusesDirect = true
    // The writer runs on the test's thread.
    nonisolated(unsafe) let log = try fixture.create()
    writer = LogWriter(log: log, segmentsKept: 2, executor: executor, host: host)
    writer.start()
  }

  private var reports: [Report] { host.reports.withLock { $0 } }

  private var isSynced: Bool {
    get throws { try !disk.unsynced(in: LogFixture.directory).contains { $0.hasSuffix(".wal") } }
  }

  private func write(mustSync: Bool = true) {
    let state = HardState(term: 1, vote: 1, commit: 5)
    writer.inbox.send(LogBatch(sequence: 1, hardState: state, mustSync: mustSync))
    executor.run()
  }

  @Test func aBatchIsReportedOnceItIsSynced() throws {
    write(mustSync: false)
    #expect(try reports == [] && !isSynced)
    write()
    #expect(try reports == [.persisted] && isSynced)
  }

  @Test(arguments: [true, false])
  func aCommitIndexAvoidsThePageCacheUnlessNothingIsSynced(syncs: Bool) throws {
    let fixture = try LogFixture()
    // This writer also runs on the test's thread, so the test may look at its log.
    nonisolated(unsafe) let log = try fixture.create()
    let writer = LogWriter(log: log, segmentsKept: 2, syncs: syncs, executor: executor, host: host)
    writer.start()
    let state = HardState(term: 1, vote: 1)
    writer.inbox.send(LogBatch(sequence: 1, hardState: state, mustSync: false))
    withExtendedLifetime(writer) { executor.run() }
    #expect(fixture.disk.directWriteCount == (syncs ? 1 : 0))
    #expect(log.pendingBytes == 0 && reports == [])
  }

  @Test(arguments: [(MemoryFileSystem.Operation.write, EIO), (.sync, EIO), (.sync, ENOSPC)])
  func anErrorOfTheDiskIsFatal(operation: MemoryFileSystem.Operation, code: Int32) {
    disk.faults[operation] = (1, code)
    write()
    #expect(reports == [.failed])
  }

  @Test func aBatchWaitsForRoom() throws {
    disk.faults[.write] = (1, ENOSPC)
    write()
    #expect(reports == [.lacksRoom])
    writer.retry()
    executor.run()
    #expect(try reports == [.lacksRoom, .persisted] && isSynced)
  }

  @Test func whatEtcdsDatabaseReliesOnIsSynced() throws {
    write(mustSync: false)
    let answers = writer.assumeIsolated { [$0.syncCommit(through: 6), $0.syncCommit(through: 5)] }
    #expect(try answers == [false, true] && isSynced)
    let position = SnapshotMetadata(index: 5, term: 1)
    let isRecorded = writer.assumeIsolated { $0.recordEtcdSnapshot(position) }
    #expect(try isRecorded && isSynced)
  }
}
