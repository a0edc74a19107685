import ApusActors
import ApusBase
import Glibc
import RaftActor

// Value log garbage collection: a file's live values move to the newest file, and then the file is
// deleted.

extension ValueLog {
  /// Files that are emptied together, so that the tree is scanned once although their revisions overlap.
  struct Sweep {
    let files: Set<ValueFile.Number>
    /// The records to visit until the first of the files is empty. Nil if none refers to any.
    var revisions: ClosedRange<Revision>?
  }

  struct Collection {
    var sweep: Sweep?
    /// Files that a defragmentation waits for.
    var wanted: Set<ValueFile.Number> = []
    /// Moves pause during a compaction, because it may be about to remove the remaining values.
    var isCompacting = false
    /// The free disk space when a move last failed. Moves pause until there is more, or until a
    /// commit succeeds.
    var freeBytesAtFailure: Int64?
    /// Files that still hold the space of values that have moved. No other file joins their sweeps.
    var begun: Set<ValueFile.Number> = []
    /// No record refers to these.
    fileprivate var emptied: [ValueFile] = []
    /// The paths of emptied files that are no longer mapped.
    fileprivate var unmapped: [String] = []
  }

  /// The cost of visiting one record, in bytes of a slice's budget.
  private static let visitBytes = 64

  var hasGarbage: Bool {
    hasEmptiedFiles || collection.freeBytesAtFailure != nil
      || directory.files.all.values.contains { isDue($0) || $0.hasUnreachableEnd }
  }

  var hasEmptiedFiles: Bool { !collection.emptied.isEmpty || !collection.unmapped.isEmpty }

  /// Schedules every file to be emptied that holds anything but live values.
  ///
  /// That includes all linked files: a WAL segment holds every value that was written at its time,
  /// however short, and a snapshot holds a whole database.
  func wantAllGarbage() {
    links.places.excludeExistingSegments()
    collection.wanted = Set(directory.files.all.filter { !holdsOnlyLiveValues($0.value) }.keys)
    collection.wanted.forEach(close)
  }

  /// Judged by the file's size, because the count of removed bytes misses what an interrupted
  /// move or a failed commit has left in it.
  private func holdsOnlyLiveValues(_ file: ValueFile) -> Bool {
    guard file.name.kind == .packed, let status = try? FileStatus(file.path) else { return false }
    return status.byteCount == usage.files[file.name.number]?.liveBytes
  }

  /// The next sweep begins with the smallest file again, which may make room for the others.
  func pauseMoves() { (collection.freeBytesAtFailure, collection.begun) = (freeBytes, []) }

  func resumeMovesIfSpaceWasFreed() {
    guard let before = collection.freeBytesAtFailure, freeBytes > before else { return }
    collection.freeBytesAtFailure = nil
  }

  private var freeBytes: Int64 {
    Directory.freeBytes(at: directory.path, includingReserved: true) ?? 0
  }

  /// Takes as many files as the disk has room for, but at least one.
  private func planSweep() -> Sweep? {
    let all = directory.files.all.values.filter(isDue).map(sweepOrder).sorted { $0 < $1 }
    let rest = all.filter { $0.bytes == 0 || collection.begun.contains($0.number) }
    let due = rest.isEmpty ? all : rest
    guard let first = due.first else { return nil }
    let usableBytes = Directory.usableBytes(at: directory.path) ?? 0
    // Files without live values do not wait for any move.
    var room = first.bytes == 0 ? 0 : max(first.bytes, usableBytes / 2)
    let files = due.prefix { file in
      room -= file.bytes
      return room >= 0
    }.map(\.number)
    files.forEach(close)
    collection.begun.formUnion(files)
    let ranges = files.compactMap { usage.files[$0]?.revisions }
    guard let start = ranges.map(\.lowerBound).min(), let end = ranges.map(\.upperBound).min()
    else { return Sweep(files: Set(files)) }
    return Sweep(files: Set(files), revisions: start...end)
  }

  /// The file with the least to move comes first, so that on a full disk each makes space for the next.
  /// Files that the WAL also has a link to come last, because deleting them frees nothing yet.
  private func sweepOrder(_ file: ValueFile) -> (rank: Int, bytes: Int, number: ValueFile.Number) {
    let liveBytes = usage.files[file.name.number]?.liveBytes ?? 0
    let freesNothing = liveBytes > 0 && FileSystem.mayHaveOtherName(file.path)
    return (freesNothing ? 1 : 0, liveBytes, file.name.number)
  }

  /// Whether a file should be collected. Normally that must free at least as much as it moves, so
  /// that on average a value is rewritten at most once.
  private func isDue(_ file: ValueFile) -> Bool {
    let number = file.name.number
    guard let used = usage.files[number], used.liveBytes > 0, !collection.wanted.contains(number)
    else { return true }
    guard !collection.isCompacting, collection.freeBytesAtFailure == nil else { return false }
    if used.deadBytes >= used.liveBytes { return true }
    // Most of a segment may be other entries.
    return file.name.kind == .segment && used.liveBytes < file.byteCount / 2
      && !links.isInLog(number)
  }

  /// Collects garbage for about `maxBytes`. Returns false if there is nothing to do.
  ///
  /// The usage counts only select a file. It is deleted only after every record that could
  /// reference it has been checked.
  /// - Parameter commit: durably stores the records whose values have moved.
  func sweep(
    _ environment: Environment, maxBytes: Int, commit: (WriteBatch) throws(BackendError) -> Void
  ) throws(BackendError) -> Bool {
    guard let sweep = collection.sweep.take() ?? planSweep() else { return false }
    if let rest = sweep.revisions {
      let (moved, next) = try move(from: sweep.files, rest, of: environment, maxBytes: maxBytes)
      if !moved.isEmpty { try commit(moved) }
      collection.sweep = next.map { Sweep(files: sweep.files, revisions: $0...rest.upperBound) }
    }
    if collection.sweep == nil { finish(sweep) }
    return true
  }

  /// Takes out the files that are empty now. The next sweep continues with the rest of the others.
  private func finish(_ sweep: Sweep) {
    for file in sweep.files.sorted() {
      if let used = usage.files[file]?.revisions, let end = sweep.revisions?.upperBound,
        end < used.upperBound
      {
        usage.files[file]?.revisions = max(used.lowerBound, end)...used.upperBound
      } else {
        usage.files[file] = nil
        collection.wanted.remove(file)
        collection.begun.remove(file)
        if let emptied = directory.takeOut(file) { collection.emptied.append(emptied) }
      }
    }
  }

  /// - Returns: the records with their new locations, and the revision at which to continue.
  private func move(
    from sources: Set<ValueFile.Number>, _ revisions: ClosedRange<Revision>,
    of environment: Environment,
    maxBytes: Int
  ) throws(BackendError) -> (WriteBatch, next: Revision?) {
    let files = directory.files
    var moved = WriteBatch()
    var next: Revision?
    var budget = maxBytes
    do throws(BackendError) {
      try PinnedTransaction(environment).scanStored(from: revisions.lowerBound) {
        (revision, stored) throws(BackendError) in
        guard revision <= revisions.upperBound else { return false }
        guard budget > 0 else {
          next = revision
          return false
        }
        budget -= Self.visitBytes
        guard var record = SeparatedRecord(stored), sources.contains(record.place.file) else {
          return true
        }
        // A damaged value moves with its old checksum, so the damage is still detected when it is
        // read.
        let value = try files.file(of: record.place).uncheckedValue(at: record.place)
        // A read error may be transient, so the file stays until the value can be read or is removed.
        guard MappedFaults.isReadable(value) else {
          throw .unreadable(
            file: try files.file(of: record.place).path, offset: record.place.offset)
        }
        record.place = try append(value, checksum: record.place.checksum)
        moved.putRecord(revision, isTombstone: false, record.encoded())
        budget -= value.count
        return true
      }
      try flush()
    } catch {
      discard()
      throw error
    }
    return (moved, next)
  }

  /// Deletes an emptied file that no view holds. False if there is none.
  func deleteFile(_ environment: Environment) throws(BackendError) -> Bool {
    let unread = collection.emptied.indices.first {
      isKnownUniquelyReferenced(&collection.emptied[$0])
    }
    // A file is freed in slices only if it is not mapped.
    if let unread { collection.unmapped.append(collection.emptied.remove(at: unread).path) }
    guard let path = collection.unmapped.last else { return false }
    try delete(path, environment)
    collection.unmapped.removeLast()
    return true
  }

  /// Deletes all emptied files, durably. A view that still holds one keeps reading its mapping.
  func deleteEmptiedFiles(_ environment: Environment) throws(BackendError) {
    while try deleteFile(environment) {}
    for file in collection.emptied { try delete(file.path, environment) }
    try onDisk(DurableDirectory.sync(directory.path))
  }

  private func delete(_ path: String, _ environment: Environment) throws(BackendError) {
    // After a failed sync, the disk may hold an older LMDB state that still references the file.
    try environment.proveMetas()
    do { try UnlinkedFile.remove(path) } catch {
      if error.errno != ENOENT { throw BackendError(error) }
    }
  }
}
