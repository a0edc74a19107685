import ApusBase

// Reads entries back for followers that are behind. This runs on the thread that writes the WAL, so
// no segment is removed or written during a read.
extension WriteAheadLog {
  /// Where the search for an entry continues.
  struct Cursor {
    /// The entry that is wanted next.
    fileprivate(set) var index: LogIndex
    fileprivate var sequence: UInt64
    fileprivate var offset = 0
    /// The running checksum; nil at the start of a search.
    fileprivate var crc: UInt32?
  }

  /// How many of the newest segments have to stay for the entries after `index`.
  func segmentCount(neededAfter index: LogIndex) -> Int {
    segments.count - (firstSegment(for: index + 1) ?? 0)
  }

  /// nil if the entry's segment was removed.
  func cursor(before index: LogIndex) -> Cursor? {
    firstSegment(for: index).map { Cursor(index: index, sequence: segments[$0].name.sequence) }
  }

  /// A segment is named after the last entry before it. So the valid copy of an entry is not in a
  /// segment before this one, though it is in a later one if the entry was overwritten.
  private func firstSegment(for index: LogIndex) -> Int? {
    segments.lastIndex { $0.name.firstIndex <= index }
  }

  /// Reads one block of about `request.bytesMax` bytes, and verifies the checksums of its records.
  ///
  /// An error here does not make the WAL unusable for writing.
  /// - Returns: the requested entries in the block, from the cursor's on. Empty if the search has
  ///   not reached them yet; nil if the WAL does not have them.
  func readBlock(for request: EntryRequest, at cursor: inout Cursor) throws(WALError) -> [Entry]? {
    guard let segment = segments.first(where: { $0.name.sequence == cursor.sequence }) else {
      return nil
    }
    let (path, isTail) = (segment.path, segment.name == tail.name)
    let file = try storage.attempt("open", path) { () throws(SystemCallError) in
      try storage.files.openForReading(path)
    }
    defer { storage.files.close(file) }
    let size = try storage.attempt("stat", path) { () throws(SystemCallError) in
      try storage.files.size(file)
    }
    let start = cursor.offset
    let left = max(0, (isTail ? position : size) - start)
    var entries: [Entry] = []
    var count = min(max(request.bytesMax, Self.frameLengthBytes), left)
    while true {
      let block = UnsafeMutableRawBufferPointer.allocate(byteCount: count, alignment: 8)
      defer { block.deallocate() }
      let read = try storage.readAll(file, path, into: block, at: start)
      let bytes = UnsafeRawBufferPointer(rebasing: block[..<read])
      switch try Self.scan(bytes, of: path, for: request, &cursor, into: &entries) {
      case _ where cursor.offset > start: return entries
      case .end where isTail: return nil
      case .end:
        (cursor.sequence, cursor.offset) = (cursor.sequence + 1, 0)
        return []
      // A single record is larger than the block.
      case .beyondFile where count < left: count = min(count * 2, left)
      case .beyondFile(let reason), .invalid(let reason, _):
        throw .corrupt(file: path, offset: start, reason: reason)
      case .record: return entries
      }
    }
  }

  private static let frameLengthBytes = 8

  /// Moves the cursor over the records of a block that begins at its offset.
  /// - Returns: what ended the scan; a record if it was the last one requested.
  private static func scan(
    _ block: UnsafeRawBufferPointer, of path: String, for request: EntryRequest,
    _ cursor: inout Cursor, into entries: inout [Entry]
  ) throws(WALError) -> WALRecordStep {
    var scanner = WALRecordScanner(block, crc: cursor.crc)
    while true {
      let step = scanner.next()
      guard case .record(let record) = step else { return step }
      if record.kind == .entry {
        let entry: Entry
        do throws(WireError) { entry = try Entry(decoding: record.data) } catch {
          throw .corrupt(file: path, offset: cursor.offset, reason: "\(error)")
        }
        if entry.index == cursor.index, entry.term == request.terms.term(at: entry.index) {
          entries.append(entry)
          cursor.index += 1
        }
      }
      cursor.offset += record.frameBytes
      cursor.crc = scanner.crc
      if cursor.index > request.indexes.upperBound { return step }
    }
  }
}
