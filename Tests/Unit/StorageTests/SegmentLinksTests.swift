import ApusBase
import ApusTestSupport
import Testing

@testable import ApusStorage
@testable import RaftActor

/// A reference to other bytes would lose the value, so the store then writes it itself.
@Test(arguments: [[1, 2, 3, 4], [1, 2, 3, 5], [1, 2, 3]] as [Bytes])
func aSegmentIsSharedOnlyIfItHoldsTheValue(content: Bytes) throws {
  let scratch = try ScratchDirectory()
  let entry = EntryPlaces.Place(index: 1, term: 1, segment: scratch.file("0.wal"), offset: 1)
  try TestFile.write(content, entry.segment)
  var links = SegmentLinks(EntryPlaces(), try ValueDirectory(scratch.path))
  let value: Bytes = [3, 4]
  let place = try links.place(
    in: entry, offset: 1, byteCount: value.count, checksum: CRC32C.extend(0, value))
  #expect((place != nil) == (Bytes(content[2...]) == value))
}
