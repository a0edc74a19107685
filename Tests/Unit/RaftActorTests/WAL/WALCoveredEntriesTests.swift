import ApusBase
import Testing

@testable import RaftActor

@Suite struct WALCoveredEntriesTests {
  @Test(arguments: [false, true])
  func entriesThatWereNeverCommittedAreLeftOut(areReplacedBySnapshot: Bool) throws {
    let fixture = try LogFixture()
    let log = try fixture.create()
    let (old, new) = (LogFixture.entries(1...6), LogFixture.entries(5...9, term: 2))
    log.append(hardState: HardState(term: 1, vote: 1, commit: 2), entries: old)
    if areReplacedBySnapshot { log.append(snapshot: SnapshotMetadata(index: 4, term: 2)) }
    log.append(hardState: HardState(term: 2, vote: 1, commit: 9), entries: new)
    try log.close()
    func covered(term: Term = 2, bytesMax: Int = .max) throws -> [Entry] {
      try WALReader(directory: LogFixture.directory, fileSystem: fixture.disk)
        .entries(through: SnapshotMetadata(index: 8, term: term), bytesMax: bytesMax)
    }
    let committed = Array(old.prefix(areReplacedBySnapshot ? 0 : 4) + new.dropLast())
    #expect(try covered() == committed)
    #expect(try covered(bytesMax: 1) == [new[3]])
    #expect(try covered(term: 3).isEmpty)
  }
}
