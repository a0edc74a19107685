import ApusBase
import Testing

@testable import RaftActor

@Suite struct WALScrubTests {
  private func scrub(_ fixture: LogFixture) -> WALError? {
    walError {
      try WALScrub(directory: LogFixture.directory, fileSystem: fixture.disk) { _ in }.run()
    }
  }

  /// An open log of several segments.
  private func written() throws -> (LogFixture, WriteAheadLog) {
    let fixture = try LogFixture(segmentBytes: 1024, slackBytes: 512)
    let log = try fixture.create()
    for index in LogIndex(1)...30 {
      log.append(
        hardState: HardState(term: 7, vote: 1, commit: index),
        entries: [LogFixture.entry(index, term: 7)])
      try log.flush(sync: true)
      #expect(scrub(fixture) == nil)
    }
    try #require(log.segments.count > 2)
    return (fixture, log)
  }

  @Test func everyChangedByteIsFound() throws {
    let (fixture, log) = try written()
    for segment in log.segments {
      let end =
        segment.path == log.tail.path ? log.position : fixture.disk.content(segment.path).count
      for offset in 0..<end {
        fixture.disk.edit(segment.path) { $0[offset] ^= 8 }
        #expect(scrub(fixture)?.isLoss == true, "\(segment.path) at \(offset)")
        fixture.disk.edit(segment.path) { $0[offset] ^= 8 }
      }
    }
  }

  @Test func aMissingSegmentIsFound() throws {
    let (fixture, log) = try written()
    try fixture.disk.remove(log.segments[1].path)
    #expect(scrub(fixture)?.isLoss == true)
  }

  @Test func whatAStartWouldNotReadIsIgnored() throws {
    let (fixture, log) = try written()
    log.append(hardState: nil, entries: [LogFixture.entry(31, term: 7)])
    log.append(snapshot: SnapshotMetadata(index: 31, term: 7))
    try log.flush(sync: true)
    fixture.disk.edit(log.segments[0].path) { $0[100] ^= 1 }
    fixture.disk.edit(log.tail.path) { $0[log.position + 1] = 0xff }
    #expect(scrub(fixture) == nil)
  }
}
