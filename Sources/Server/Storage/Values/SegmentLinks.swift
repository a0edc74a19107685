import ApusBase
import RaftActor

extension BackendOptions {
  /// Whether a store in `directory` may keep values in files that it has hard-linked.
  func sharesFiles(in directory: String) -> Bool {
    sharesFiles && FileSystemKind(at: directory).hasCoherentHardLinks
  }
}

/// Makes value files of the log's segments, by hard links: a segment then stays until both log and store have let go.
struct SegmentLinks {
  /// A segment has 64 MB and the write that crosses that line.
  private static let capacity = 128 << 20

  let places: EntryPlaces
  let directory: ValueDirectory
  /// The segment that was asked for last; without a file if it cannot be had.
  private var newest: (segment: String, file: ValueFile.Number?)?
  private var segments: [ValueFile.Number: String] = [:]

  init(_ places: EntryPlaces, _ directory: ValueDirectory) {
    self.places = places
    self.directory = directory
  }

  /// The place of a value that lies `offset` bytes into an entry's data. Nil if the store has to write it.
  mutating func place(
    in entry: EntryPlaces.Place, offset: Int, byteCount: Int, checksum: UInt32
  ) throws(BackendError) -> ValuePlace? {
    var place = ValuePlace(
      file: 0, offset: entry.offset + offset, byteCount: byteCount, checksum: checksum)
    guard place.offset + byteCount <= Self.capacity else { return nil }
    if newest?.segment != entry.segment { newest = (entry.segment, try link(entry, with: place)) }
    guard let file = newest?.file else { return nil }
    place.file = file
    return place
  }

  /// Whether the log is known to keep the file for its own sake.
  func isInLog(_ file: ValueFile.Number) -> Bool { segments[file].map(FileSystem.exists) ?? false }

  /// No more values are to be placed in it.
  mutating func close(_ file: ValueFile.Number) {
    segments[file] = nil
    if newest?.file == file { newest = nil }
  }

  private mutating func link(
    _ entry: EntryPlaces.Place, with value: ValuePlace
  ) throws(BackendError) -> ValueFile.Number? {
    guard let file = try directory.link(entry.segment, capacity: Self.capacity),
      value.offset + value.byteCount <= file.byteCount,
      (try? file.value(at: value)) != nil
    else { return nil }
    segments[file.name.number] = entry.segment
    return file.name.number
  }
}
