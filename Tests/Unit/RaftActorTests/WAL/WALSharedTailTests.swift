import Testing

@testable import RaftActor

/// The store maps a segment that it shares, and direct writes would bypass that map.
@Test func aSharedTailIsWrittenThroughThePageCache() throws {
  let fixture = try LogFixture()
  let log = try fixture.create()
  log.isTailShared = true
  log.append(hardState: nil, entries: LogFixture.entries(1...3))
  try log.flush(sync: true)
  #expect(fixture.disk.directWriteCount == 0)
}
