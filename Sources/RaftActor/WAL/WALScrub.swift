import ApusBase
import Glibc

/// Verifies the part of a WAL that a start would read, while its member keeps writing to it.
///
/// It reads only below the synced mark, where no byte changes any more. It uses `O_DIRECT` where it
/// can, because the page cache would hide what the disk holds.
public struct WALScrub {
  private static let sliceBytes = 1 << 20

  private let reader: WALReader
  private let storage: WALStorage
  private let progress: (Int) -> Void

  /// - Parameter progress: receives the bytes read.
  public init(
    directory: String, fileSystem: any WALFileSystem = PosixFileSystem(),
    progress: @escaping (Int) -> Void
  ) {
    reader = WALReader(directory: directory, fileSystem: fileSystem)
    storage = WALStorage(files: fileSystem)
    self.progress = progress
  }

  /// Reads from the newest segment back to the one that holds the entry of the newest snapshot.
  public func run() throws(WALError) {
    guard let mark = try WALOwnerFile.readMark(directory: reader.directory, storage: storage) else {
      return
    }
    var snapshot: LogIndex?
    var following: UInt32?
    var sequence = mark.sequence
    let names = try reader.segments()
    for name in names.reversed() where name.sequence <= mark.sequence {
      guard name.sequence == sequence else { break }
      let found = try verify(name, upTo: name.sequence == mark.sequence ? mark.offset : nil)
      guard following == nil || following == found.lastCRC else {
        throw .corrupt(
          file: reader.path(name), offset: found.end,
          reason: "the next segment does not continue this one")
      }
      snapshot = snapshot ?? found.snapshot
      if let snapshot, name.firstIndex <= snapshot { return }
      (following, sequence) = (found.firstCRC, sequence &- 1)
    }
    // If the mark is outdated, a later snapshot record may have released the missing segments.
    if let last = names.last, last.sequence > mark.sequence { return }
    throw .segmentMissing(
      directory: reader.directory, reason: "no segment reaches back to the newest snapshot record")
  }

  private struct Findings {
    /// The offset after the last record.
    var end = 0
    var firstCRC: UInt32?
    var lastCRC: UInt32?
    var snapshot: LogIndex?
    /// The highest index that the next entry may have. Nil before the first entry.
    var nextIndex: LogIndex?

    /// Returns false if the record's type is wrong. No checksum covers the type, but a wrong one
    /// makes the record malformed or leaves a gap in the entries.
    mutating func add(_ record: WALRecord) -> Bool {
      (firstCRC, lastCRC) = (firstCRC ?? record.crc, record.crc)
      end += record.frameBytes
      switch record.kind {
      case .entry:
        guard let entry = try? Entry(decoding: record.data), entry.index <= nextIndex ?? .max else {
          return false
        }
        nextIndex = max(nextIndex ?? 0, entry.index &+ 1)
      case .snapshot:
        guard let index = try? WALSnapshotRecord(decoding: record.data).metadata.index else {
          return false
        }
        snapshot = max(snapshot ?? 0, index)
        nextIndex = nextIndex.map { max($0, index &+ 1) }
      case .metadata, .state, .crc: break
      }
      return true
    }
  }

  /// - Parameter limit: where the synced records end; nil for a complete segment.
  private func verify(_ name: WALSegmentName, upTo limit: Int?) throws(WALError) -> Findings {
    let path = reader.path(name)
    var found = Findings()
    var unscanned: Bytes = []
    var problem: String?
    try forEachSlice(of: path, upTo: limit ?? .max) { slice in
      unscanned += slice
      let start = found.end
      problem = unscanned.withUnsafeBytes { Self.scan($0, into: &found) }
      unscanned.removeFirst(found.end - start)
      return problem == nil
    }
    let isComplete = limit.map { found.end == $0 } ?? unscanned.allSatisfy { $0 == 0 }
    if problem == nil, isComplete { return found }
    throw .corrupt(file: path, offset: found.end, reason: problem ?? "the records end too early")
  }

  /// Scans the complete records at the beginning of `bytes`, and returns what is wrong with them.
  private static func scan(_ bytes: UnsafeRawBufferPointer, into found: inout Findings) -> String? {
    var scanner = WALRecordScanner(bytes, crc: found.lastCRC)
    while true {
      switch scanner.next() {
      case .record(let record): if !found.add(record) { return "a record has the wrong type" }
      case .invalid(let reason, _): return reason
      case .end, .beyondFile: return nil
      }
    }
  }

  private func forEachSlice(
    of path: String, upTo limit: Int, _ body: (UnsafeRawBufferPointer) -> Bool
  ) throws(WALError) {
    let file = try storage.attempt("open", path) { () throws(SystemCallError) in
      if let direct = storage.files.openDirect(path) { return direct }
      return try storage.files.openForReading(path)
    }
    defer { storage.files.close(file) }
    let buffer = UnsafeMutableRawBufferPointer.allocate(
      byteCount: Self.sliceBytes, alignment: WALFrameBuffer.blockBytes)
    defer { buffer.deallocate() }
    var offset = 0
    while offset < limit {
      let count = try storage.attempt("read", path) { () throws(SystemCallError) in
        try storage.files.read(file, into: buffer, at: offset)
      }
      let slice = UnsafeRawBufferPointer(rebasing: buffer[..<min(count, limit - offset)])
      guard count > 0, body(slice) else { return }
      progress(slice.count)
      offset += count
      // Stop at the end of the file. It may lie within a block, and O_DIRECT refuses to read at
      // such an offset (open(2), "NOTES").
      let size = try storage.attempt("stat", path) { () throws(SystemCallError) in
        try storage.files.size(file)
      }
      if offset >= size { return }
    }
  }
}

extension WALError {
  /// Whether it says that stored bytes are wrong, absent or unreadable.
  public var isLoss: Bool {
    switch self {
    case .corrupt, .endsEarly, .segmentMissing, .snapshotMissing: true
    case .io: isUnreadable
    case .inUse, .notFound, .alreadyExists: false
    }
  }

  /// Whether the storage has failed a read, which says nothing about the bytes.
  public var isUnreadable: Bool { if case .io("read", _, EIO) = self { true } else { false } }
}
