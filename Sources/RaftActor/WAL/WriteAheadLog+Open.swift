public import ApusBase
import Glibc

extension WriteAheadLog {
  private static let copySuffix = ".broken"

  /// Whether `directory` holds a log.
  public static func exists(
    directory: String, fileSystem: any WALFileSystem = PosixFileSystem()
  ) -> Bool {
    let names = (try? fileSystem.list(directory)) ?? []
    return names.contains { WALSegmentName($0) != nil }
  }

  /// Makes the log of a new member, durable when this returns.
  ///
  /// `directory` is made if it is missing, and may hold other files: it can be a link, or a disk of its
  /// own. The first segment gets its name when it is complete, so that a log is there entirely or not at
  /// all.
  public static func create(
    directory: String, metadata: WALMetadata, options: Options = Options(),
    fileSystem: any WALFileSystem = PosixFileSystem()
  ) throws(WALError) -> WriteAheadLog {
    if exists(directory: directory, fileSystem: fileSystem) {
      throw .alreadyExists(directory: directory)
    }
    let storage = WALStorage(files: fileSystem)
    try storage.makeDirectory(directory)
    let owner = try WALOwnerFile.acquire(
      directory: directory, storage: storage, process: getpid())
    let building = directory + "/0.tmp"
    let file: Int32
    do throws(WALError) {
      try removeLeftovers(directory, storage)
      file = try lockedFile(building, storage, create: true, directory: directory)
    } catch {
      storage.files.close(owner.file)
      throw error
    }
    let name = WALSegmentName(sequence: 0, firstIndex: 0)
    let log = WriteAheadLog(
      directory: directory, metadata: metadata, storage: storage, options: options,
      owner: owner, segments: [Segment(name, in: directory, file: file)], position: 0, crc: 0,
      hardState: HardState(), lastIndex: 0)
    try log.guarded { () throws(WALError) in try log.build(building) }
    return log
  }

  private func build(_ building: String) throws(WALError) {
    _ = try prepare(&room, tail.file, building, from: 0, sliceBytes: options.zeroedAheadBytes)
    position = try writeSegmentStart(to: tail.file, building)
    append(snapshot: SnapshotMetadata())
    try writePending()
    try syncTail()
    try writeDueMark()
    try owner.sync()
    try storage.rename(building, to: tail.path)
    try storage.syncDirectory(directory)
  }

  /// Opens a log at its newest snapshot record that is committed, repairs a torn tail, and makes
  /// durable what an ended process may have left in the page cache.
  ///
  /// Whether the metadata is that of this member and cluster is for the caller to judge.
  /// - Parameters:
  ///   - latest: where reading has to begin at the latest: a store that is older than the newest
  ///     snapshot record needs the entries before that, too.
  ///   - isCopy: the directory was copied while the log was written. The owner file may come from a later
  ///     moment than the segments: what it says was synced is not looked for.
  /// - Throws: `inUse` at once if another log has the directory; `corrupt`, `segmentMissing` or
  ///   `snapshotMissing` if anything acknowledged may be lost; nothing on disk is changed then.
  public static func open(
    directory: String, options: Options = Options(), from latest: LogIndex = .max,
    isCopy: Bool = false, fileSystem: any WALFileSystem = PosixFileSystem()
  ) throws(WALError) -> (log: WriteAheadLog, recovered: WALRecovered) {
    let storage = WALStorage(files: fileSystem)
    guard exists(directory: directory, fileSystem: fileSystem) else {
      throw .notFound(directory: directory)
    }
    let owner = try WALOwnerFile.acquire(
      directory: directory, storage: storage, process: getpid())
    let mark = isCopy ? nil : owner.markAtOpen
    var segments: [Segment] = []
    let log: WriteAheadLog
    let tail: WALTail
    var recovered: WALRecovered
    do throws(WALError) {
      let reader = WALReader(
        directory: directory, fileSystem: fileSystem,
        unsyncedBytesMax: options.unsyncedBytesMax)
      for name in try reader.segments() {
        let file = try lockedFile(reader.path(name), storage, create: false, directory: directory)
        segments.append(Segment(name, in: directory, file: file))
      }
      let start: WALSegmentName
      (recovered, tail, start) = try reader.recover(mark: mark, from: latest)
      try removeLeftovers(directory, storage, but: nextName(after: tail.segment))
      recovered.tornTail?.copy = try keepCopy(tail, reader, storage)
      log = WriteAheadLog(
        directory: directory, metadata: recovered.metadata, storage: storage, options: options,
        owner: owner, segments: segments, position: tail.offset, crc: tail.crc,
        hardState: recovered.hardState,
        lastIndex: max(recovered.snapshot.index, recovered.entries.last?.index ?? 0))
      log.releaseSegments(before: start)
    } catch {
      for segment in segments { if let file = segment.file { storage.files.close(file) } }
      storage.files.close(owner.file)
      throw error
    }
    try log.guarded { () throws(WALError) in
      try log.proveTail(tail)
      try log.carryTail()
      // The last process may have ended between giving a name and making it durable.
      try storage.syncDirectory(directory)
      try storage.makeDirectory(directory)
    }
    return (log, recovered)
  }

  /// Writes the tail again and makes it durable: records as they are, zeros behind them as far as the last
  /// batch can have reached.
  ///
  /// What can be read need not be on the disk: Linux keeps pages that it failed to write back, as clean
  /// ones, and tells of it once (fsync(2), "ERRORS"). The process that was told has ended; another sync
  /// would answer 0 for pages that the disk never got. Nor is every error told: a loop device takes a
  /// write that ended early for a whole one (Linux, drivers/block/loop.c, lo_complete_rq).
  private func proveTail(_ found: WALTail) throws(WALError) {
    // A copy of the files brings the mark along, but not what the kernel has yet to write of them.
    for segment in segments.dropLast() {
      if let file = segment.file { try storage.sync(file, segment.path) }
    }
    let tail = tail
    let reach = max(found.dirtyEnd, min(found.fileBytes, position + options.unsyncedBytesMax))
    for start in stride(from: 0, to: reach, by: options.proofSliceBytes) {
      if start > 0 { try storage.sync(tail.file, tail.path) }
      let slice = start..<start + options.proofSliceBytes
      try storage.rewrite(tail.file, tail.path, slice.clamped(to: 0..<position))
      try storage.writeZeros(tail.file, tail.path, slice.clamped(to: position..<reach))
    }
    try syncTail()
    try writeDueMark()
    room = SegmentRoom(reserved: max(reach, found.fileBytes), zeroed: reach)
  }

  /// Keeps a copy of a torn tail, which is then overwritten with zeros.
  /// - Returns: the copy's path; nil also if the disk has no room for it.
  private static func keepCopy(
    _ tail: WALTail, _ reader: WALReader, _ storage: WALStorage
  ) throws(WALError) -> String? {
    guard tail.dirtyEnd > tail.offset else { return nil }
    let path = reader.path(tail.segment)
    let copy = path + copySuffix
    do throws(WALError) {
      let target = try storage.open(copy, create: true)
      defer { storage.files.close(target) }
      try storage.attempt("truncate", copy) { () throws(SystemError) in
        try storage.files.truncate(target, to: 0)
      }
      try storage.withContent(of: path, upTo: tail.dirtyEnd) { (bytes) throws(WALError) in
        try storage.writeAll(target, copy, bytes, at: 0)
      }
      try storage.sync(target, copy)
      try storage.syncDirectory(reader.directory)
      return copy
    } catch {
      // What was never acknowledged is no reason not to start.
      guard error.isLackOfSpace else { throw error }
      try storage.remove(copy)
      return nil
    }
  }

  /// Segments that were being prepared when the last process ended, but for the one that will be next.
  private static func removeLeftovers(
    _ directory: String, _ storage: WALStorage, but kept: String? = nil
  ) throws(WALError) {
    for name in ["0.tmp", "1.tmp"] where name != kept {
      let path = directory + "/" + name
      if storage.files.exists(path) { try storage.remove(path) }
    }
  }

  static func lockedFile(
    _ path: String, _ storage: WALStorage, create: Bool, directory: String
  ) throws(WALError) -> Int32 {
    let file = try storage.open(path, create: create)
    let locked: Bool
    do throws(WALError) {
      locked = try storage.attempt("lock", path) { () throws(SystemError) in
        try storage.files.lock(file)
      }
    } catch {
      storage.files.close(file)
      throw error
    }
    if locked { return file }
    storage.files.close(file)
    throw .inUse(directory: directory, process: nil)
  }
}
