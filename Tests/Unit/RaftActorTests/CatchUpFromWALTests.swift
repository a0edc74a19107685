import ApusActors
import ApusBase
import ApusTestSupport
import Synchronization
import Testing

@testable import RaftActor

/// A ``LogWriter`` on a disk in memory, with segments of 16 KiB of which it keeps two.
private final class TestWAL {
  final class Host: LogHost {
    let results = Mutex<[Result<[Entry], WALError>]>([])
    let hasSpace = Mutex(true)

    func entriesRead(_ result: Result<[Entry], WALError>, for request: EntryRequest) {
      results.withLock { $0.append(result) }
    }
    func mayRetain(bytes: Int) -> Bool { hasSpace.withLock { $0 } }
    func failed(_ error: WALError) { Issue.record("\(error)") }
    func persisted(_ sequence: UInt64) {}
    func lacksRoom(waiting: Int, _ error: WALError) {}
    func measured(_ measure: LogMeasure) {}
  }

  let host = Host()
  let fixture: LogFixture
  private let executor = StepExecutor()
  private let writer: LogWriter

  init() throws {
    fixture = try LogFixture()
    // The writer runs on the test's thread.
    nonisolated(unsafe) let log = try fixture.create()
    writer = LogWriter(log: log, segmentsKept: 2, executor: executor, host: host)
    writer.start()
  }

  var segmentCount: Int {
    get throws { try fixture.disk.list(LogFixture.directory).count { $0.hasSuffix(".wal") } }
  }

  func write(_ batch: LogBatch) {
    writer.inbox.send(batch)
    executor.run()
  }

  func write(_ entries: [Entry]) { write(LogBatch(sequence: 0, entries: entries, mustSync: true)) }

  func read(_ request: EntryRequest) throws -> [Entry] {
    writer.read(request)
    executor.run()
    return try #require(host.results.withLock { $0.popLast() }).get()
  }
}

/// Member 1 leads and has a WAL. It keeps no entry in memory. Member 3 starts out absent.
private struct SlowFollower {
  var group = CoreGroup([1, 2, 3]) {
    $0.maxMessageBytes = 2_000
    $0.maxInflightBytes = 32_000
  }
  let wal: TestWAL
  private var written = 0

  init() throws {
    wal = try TestWAL()
    group.elect(1)
    group.drops = { $0.to == 3 }
    _ = group.with(1) { $0.reportUnreachable(3) }
  }

  /// Commits entries of 1,000 bytes, and trims the log as ``RaftNode`` does.
  mutating func write(_ count: Int) {
    for number in 0..<count {
      _ = group.with(1) { $0.propose([Bytes(repeating: UInt8(number % 256), count: 1_000)]) }
      group.settle()
      let entries = group.committed[1, default: []]
      wal.write(Array(entries[written...]))
      written = entries.count
      let leader = group.core(1)
      wal.write(
        LogBatch(sequence: 0, releaseThrough: leader.applied, retainAfter: leader.walNeededAfter))
      _ = group.with(1) { $0.compact(through: $0.applied, readableAfter: 0) }
    }
  }

  /// Lets member 3 hear from the leader, and answers all reads.
  mutating func reconnect() throws {
    group.drops = { _ in false }
    group.tick(1)
    while let request = group.entriesWanted.popLast() {
      let entries = try wal.read(request)
      _ = group.with(1) { $0.entriesRead(entries, for: request) }
      group.settle()
    }
  }

  /// Starts a snapshot, and lets it arrive after `count` further writes.
  mutating func sendSnapshot(during count: Int) throws {
    write(100)
    try reconnect()
    #expect(group.snapshotsWanted == [3])
    let leader = group.core(1)
    let snapshot = Snapshot(
      metadata: SnapshotMetadata(index: leader.applied, term: 1, confState: leader.confState),
      data: [])
    group.drops = { $0.kind == .snapshot }
    _ = group.with(1) { $0.snapshotReadyToSend(to: 3, snapshot) }
    write(count)
    // Quorum checks reset what the leader has heard.
    group.tick(1, times: 30)
    write(1)
    group.queue += group.sent.filter { $0.kind == .snapshot }
    _ = group.with(1) { $0.reportSnapshot(3, succeeded: true) }
    try reconnect()
  }
}

@Suite struct CatchUpFromWALTests {
  @Test func noSnapshotWhileTheWALHasTheEntries() throws {
    var test = try SlowFollower()
    test.write(25)
    try test.reconnect()
    #expect(test.group.snapshotsWanted.isEmpty)
    #expect(test.group.committed[3] == test.group.committed[1])
    #expect(test.group.core(1).members.allSatisfy { !$0.isCatchingUp })
  }

  @Test func entriesThatAnotherReadHasMissedMeanwhileAreNotSent() throws {
    var test = try SlowFollower()
    test.write(25)
    test.group.drops = { _ in false }
    test.group.tick(1)
    let request = try #require(test.group.entriesWanted.first)
    let other = EntryRequest(member: 2, indexes: request.indexes, bytesMax: 1, terms: request.terms)
    let entries = try test.wal.read(request)
    _ = test.group.with(1) { $0.entriesRead([], for: other) }
    _ = test.group.with(1) { $0.entriesRead(entries, for: request) }
    test.group.tick(1)
    #expect(test.group.snapshotsWanted == [3])
  }

  @Test func oneSnapshotIsEnoughHoweverMuchIsWrittenMeanwhile() throws {
    var test = try SlowFollower()
    try test.sendSnapshot(during: 300)
    #expect(test.group.snapshotsWanted == [3])
    #expect(test.group.core(3).applied == test.group.core(1).applied)
    #expect(try test.wal.segmentCount > 15)
    test.write(1)
    #expect(try test.wal.segmentCount == 2)
  }

  @Test func aShortDiskComesBeforeASlowFollower() throws {
    var test = try SlowFollower()
    test.wal.host.hasSpace.withLock { $0 = false }
    try test.sendSnapshot(during: 100)
    #expect(try test.wal.segmentCount == 2)
    #expect(test.group.snapshotsWanted == [3, 3])
  }

  @Test func aFollowerThatFallsSilentStopsHoldingSegments() throws {
    var test = try SlowFollower()
    test.write(25)
    test.group.drops = { _ in false }
    test.group.tick(1)
    test.group.drops = { $0.to == 3 }
    test.group.tick(1, times: 50)
    #expect(test.group.core(1).walNeededAfter == 1)
    test.group.tick(1, times: 70)
    #expect(test.group.core(1).walNeededAfter == nil)
  }

  /// The WAL of a restored member has entries, but they do not lead to the restored store.
  @Test func entriesFromBeforeTheStartAreNotServed() {
    var group = CoreGroup([1, 2])
    group.cores[1] = makeCore(
      1, members: [1, 2], hardState: HardState(term: 1),
      base: SnapshotMetadata(index: 5, term: 1))
    group.elect(1)
    _ = group.with(1) { $0.compact(through: 5, readableAfter: 0) }
    group.tick(1)
    #expect(group.entriesWanted.isEmpty)
    #expect(group.snapshotsWanted == [2])
  }

  @Test func aFollowerAcknowledgesNothingWhileItsStoreIsFarBehind() {
    var core = makeCore(2, members: [1, 2]) { $0.maxUnappliedBytes = 50 }
    func acknowledged(after index: LogIndex, _ entries: [Entry]) -> [LogIndex] {
      core.step(
        Message(
          kind: .append, to: 2, from: 1, term: 1, logTerm: min(index, 1), index: index,
          entries: entries, commit: 9))
      guard let effects = take(&core) else { return [] }
      core.persisted(effects.sequence)
      while take(&core) != nil {}
      return effects.sendAfterSync.map(\.index)
    }
    #expect(acknowledged(after: 0, LogFixture.entries(1...1, bytes: 30)) == [1])
    #expect(acknowledged(after: 1, LogFixture.entries(2...2, bytes: 30)) == [])
    core.applied(through: 1)
    #expect(acknowledged(after: 2, []) == [2])
  }

  // MARK: - Reading

  /// Reads all of `valid`, whose first index is 1, in blocks of `bytesMax`.
  private func readAll(_ valid: [Entry], from wal: TestWAL, bytesMax: Int) throws -> [Entry] {
    var terms = TermHistory(index: 0, term: 0)
    for entry in valid { terms.append(term: entry.term) }
    var entries: [Entry] = []
    while entries.count < valid.count {
      let indexes = LogIndex(entries.count + 1)...LogIndex(valid.count)
      let more = try wal.read(
        EntryRequest(member: 3, indexes: indexes, bytesMax: bytesMax, terms: terms))
      try #require(!more.isEmpty)
      entries += more
    }
    return entries
  }

  @Test(arguments: [1, 700, 1 << 20]) func overwrittenEntriesAreSkipped(bytesMax: Int) throws {
    let wal = try TestWAL()
    let old = LogFixture.entries(1...100, bytes: 400)
    let new = LogFixture.entries(30...120, term: 2, bytes: 400)
    for entry in old + new { wal.write([entry]) }
    let valid = Array(old[..<29]) + new
    #expect(try readAll(valid, from: wal, bytesMax: bytesMax) == valid)
  }

  @Test func eachReadContinuesWhereTheLastOneEnded() throws {
    let wal = try TestWAL()
    let entries = LogFixture.entries(1...1_000, bytes: 100)
    for entry in entries { wal.write([entry]) }
    let before = wal.fixture.disk.readBytes
    #expect(try readAll(entries, from: wal, bytesMax: 1_000) == entries)
    #expect(wal.fixture.disk.readBytes - before < 200_000)
  }

  @Test func aFlippedBitIsNotSentToTheFollower() throws {
    let wal = try TestWAL()
    let entries = LogFixture.entries(1...20, bytes: 400)
    wal.write(entries)
    wal.fixture.disk.edit(wal.fixture.path()) { $0[4_000] ^= 1 }
    #expect(throws: WALError.self) { try readAll(entries, from: wal, bytesMax: 1 << 20) }
    // The WAL can still be written.
    wal.write([LogFixture.entry(21)])
  }
}
