import ApusBase
import Testing

@testable import RaftActor

/// A start asks little of a disk that others use.
@Suite struct WALStartTests {
  private var fixture: LogFixture
  private let entries = LogFixture.entries(1...3, bytes: 500_000)
  private let position: Int

  init() throws {
    fixture = try LogFixture(segmentBytes: 6 << 20, unsyncedBytesMax: 2 << 20)
    fixture.options.proofSliceBytes = 1 << 20
    let log = try fixture.create()
    log.append(hardState: HardState(term: 1, vote: 1, commit: 3), entries: entries)
    position = log.position + log.pendingBytes
    try log.close()
  }

  /// Of one start that finds all entries.
  private func readBytes(endOfData: Int?) throws -> Int {
    fixture.disk.toldEndOfData = endOfData
    let before = fixture.disk.readBytes
    let (log, recovered) = try fixture.open()
    #expect(recovered.entries == entries)
    try log.close()
    return fixture.disk.readBytes - before
  }

  @Test func reservedRoomIsNotRead() throws {
    #expect(try readBytes(endOfData: nil) - readBytes(endOfData: position) > 3 << 20)
  }

  @Test func aFileSystemThatTellsOfTooLittleLosesNothing() throws {
    #expect(try readBytes(endOfData: 4096) == readBytes(endOfData: nil))
  }

  @Test func aSlowDiskSyncsOnlyTheOwnerFileAndTheWholeTail() throws {
    fixture.disk.syncTime = .seconds(1)
    let before = fixture.disk.syncCount
    let (log, _) = try fixture.open()
    #expect(fixture.disk.syncCount - before == 2)
    try log.close()
  }

  @Test func theTailIsSyncedInSlices() throws {
    let before = fixture.disk.syncCount
    let (log, _) = try fixture.open()
    #expect(fixture.disk.syncCount - before >= 4)
    try log.close()
  }
}
