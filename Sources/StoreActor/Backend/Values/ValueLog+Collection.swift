import ApusActors
import ApusBase
import Glibc

// Giving back the room of removed values: what is left in a file moves to the newest one, then the file goes.

extension ValueLog {
  struct Collection {
    /// The file that is being emptied, and the first record that may still refer to it.
    var sweep: (file: ValueFile.Number, next: Revision)?
    /// Files that a defragmentation waits for.
    var wanted: Set<ValueFile.Number> = []
    /// While a compaction is under way, what is left in a file may be about to go.
    var isCompacting = false
    /// A move has found no room; the next commit shows that there is some.
    var lacksRoom = false
    /// No record refers to these.
    fileprivate var emptied: [ValueFile] = []
  }

  /// What a look at a record counts for in a slice.
  private static let visitBytes = 64

  var hasGarbage: Bool { hasEmptiedFiles || fileToSweep() != nil }
  var hasEmptiedFiles: Bool { !collection.emptied.isEmpty }

  /// Has every file emptied that holds a removed value.
  func wantAllGarbage() {
    collection.wanted = Set(usage.files.filter { $0.value.deadBytes > 0 }.keys)
  }

  /// The one with least to move: those with nothing need no room, and make some for the others.
  private func fileToSweep() -> ValueFile.Number? {
    directory.files.all.values.filter(isDue).map(\.name.number).min {
      (usage.files[$0]?.liveBytes ?? 0, $0) < (usage.files[$1]?.liveBytes ?? 0, $1)
    }
  }

  /// Less is moved than is won, so that no value is written more than once again in the mean.
  private func isDue(_ file: ValueFile) -> Bool {
    let number = file.name.number
    guard let used = usage.files[number], used.liveBytes > 0, !collection.wanted.contains(number)
    else { return true }
    guard !collection.isCompacting, !collection.lacksRoom else { return false }
    if used.deadBytes >= used.liveBytes { return true }
    // Most of a segment may be other entries.
    return file.name.kind == .segment && used.liveBytes < file.byteCount / 2
      && !links.isInLog(number)
  }

  /// Goes on over about `maxBytes`. False if there is nothing to do.
  ///
  /// The counts only choose a file. That it may go, a look at every record that could refer to it decides.
  /// - Parameter commit: makes records durable whose values have moved.
  func sweep(
    _ environment: Environment, maxBytes: Int, commit: (WriteBatch) throws(BackendError) -> Void
  ) throws(BackendError) -> Bool {
    guard let file = collection.sweep?.file ?? fileToSweep() else { return false }
    close(file)
    if let revisions = usage.files[file]?.revisions {
      let rest = (collection.sweep?.next ?? revisions.lowerBound)...revisions.upperBound
      collection.sweep = nil
      let (moved, next) = try move(from: file, rest, of: environment, maxBytes: maxBytes)
      if !moved.isEmpty { try commit(moved) }
      collection.sweep = next.map { (file, $0) }
    }
    guard collection.sweep == nil else { return true }
    usage.files[file] = nil
    collection.wanted.remove(file)
    if let emptied = directory.takeOut(file) { collection.emptied.append(emptied) }
    return true
  }

  /// - Returns: the records with their new places, and where to go on.
  private func move(
    from file: ValueFile.Number, _ revisions: ClosedRange<Revision>, of environment: Environment,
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
        guard var record = SeparatedRecord(stored), record.place.file == file else { return true }
        // Damage moves along, and shows when the value is read.
        let value = try files.file(of: record.place).uncheckedValue(at: record.place)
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
    guard let unread else { return false }
    // After a failed sync the disk may have an older tree than can be read.
    try environment.proveMetas()
    let path = collection.emptied[unread].path
    guard UnlinkedFile.unlink(path) == 0 || errno == ENOENT else {
      throw .system(path, "unlink", errno)
    }
    collection.emptied.remove(at: unread)
    return true
  }
}
