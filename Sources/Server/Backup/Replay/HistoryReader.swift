import ApusBase
public import ApusStorage
import Glibc
import RaftActor
import StoreActor

/// Replays the files of one history. It works around unusable files where other files allow that.
///
/// The store is kept on disk, so memory holds its key index and a few segments.
public final class HistoryReader {
  public internal(set) var files: HistoryFiles
  let observer: any ReplayObserver
  let failed: @Sendable (BackendError) -> Never
  let target: any BackupTarget
  private let directory: String
  private var storeCount = 0

  /// - Parameters:
  ///   - directory: an existing directory with space for two copies of the store. The caller
  ///     removes it.
  ///   - failed: ends the process if the store in `directory` cannot be read.
  public init(
    _ files: HistoryFiles, in target: any BackupTarget, directory: String,
    observer: any ReplayObserver, failed: @escaping @Sendable (BackendError) -> Never
  ) {
    self.files = files
    self.target = target
    self.directory = directory
    self.observer = observer
    self.failed = failed
  }

  /// Builds the store as it was at `point`.
  ///
  /// - Parameter checksHash: compares the result with the newest hash that the cluster recorded.
  /// - Throws: ``ReplayError`` if the usable files do not lead there.
  public func restore(to point: RestorePoint, checksHash: Bool = true) throws -> RestoredStore {
    var goal = point
    if case .time(let time) = point { goal = .index(try lastEntry(at: time)) }
    // Each round has discarded a file or found a newer snapshot, until the search throws.
    while true {
      guard let store = try load(try snapshot(for: goal, request: point)),
        try reach(goal, with: store, request: point)
      else { continue }
      try store.replay.finish()
      if checksHash {
        observer.begin("comparing the hash", total: 1)
        try store.replay.compareHash()
      }
      return store
    }
  }

  private func lastEntry(at time: ArchiveTime) throws -> LogIndex {
    if files.listing.isPartial { try files.relist(in: target) }
    while let name = files.timeline().segment(at: time) {
      let index = try unlessUnusable(.segment(name)) { try target.lastEntry(at: time, in: name) }
      guard let index else { continue }
      if name.timing == nil { try checkFormat1(after: index, at: time) }
      return index
    }
    let doubt = files.timeline().doubt(at: time)
    // If files are missing, this names them.
    if doubt?.cause != .clock, doubt?.cause != .late { _ = try files.snapshot(for: .time(time)) }
    let advice =
      doubt?.cause == .end
      ? "For the end of the backup, use --to-revision \(files.end.revision)"
      : "Find the revision with \"apusutl backup log\", and use --to-revision"
    throw ReplayError(
      "cannot restore \(TimeText.precise(time)): the backup does not show the state at that time. "
        + "It lies \(doubt?.text ?? "before the first entry"). \(advice)")
  }

  /// One listing does not prove that there is no way: it may be partial, or have raced with a merge.
  private func snapshot(for goal: RestorePoint, request: RestorePoint) throws -> SnapshotName {
    if let found = try? files.snapshot(for: goal) { return found }
    try files.relist(in: target)
    return try files.snapshot(for: goal, request: request)
  }

  /// Returns false if the files have changed so that only another snapshot leads to `goal`.
  private func reach(_ goal: RestorePoint, with store: RestoredStore, request: RestorePoint) throws
    -> Bool
  {
    while goal != .index(store.position.index), try !advance(store, to: goal),
      store.position.index < files.end.index, goal != .index(store.position.index)
    {
      try files.relist(in: target)
      guard files.segments(after: store.position.index).isEmpty else { continue }
      return try files.snapshot(for: goal, request: request).position.index <= store.position.index
        && !goal.follows(store.position)
    }
    return true
  }

  /// Makes a store of a snapshot. Returns nil if the file is unusable.
  func load(_ name: SnapshotName, checksEveryCompaction: Bool = false) throws -> RestoredStore? {
    storeCount += 1
    let place = Path.join(directory, "\(files.id)-\(storeCount)")
    let options = BackendOptions(noSync: true)
    return try withUnpacked(name) { path, progress in
      let contents = try Backend.importSnapshot(
        path: path, into: place, options: options, checksHash: false, keepsFile: true,
        progress: progress)
      let backend = try Backend.open(directory: place, options: options)
      let store = try OfflineStore(backend: backend, failed: failed)
      let replay = LogReplay(
        store: store, at: name.position, checksEveryCompaction: checksEveryCompaction)
      let restored = RestoredStore(history: files.id, backend: backend, replay: replay)
      try name.check(index: contents.consistentIndex, revision: store.revision)
      return restored
    }
  }

  /// Replays segments up to `point`. Returns false if the usable log ends first.
  func advance(
    _ store: RestoredStore, to point: RestorePoint,
    didApply: (Entry, ArchiveTime) -> Void = { _, _ in },
    didReplay: (SegmentName) -> Void = { _ in }
  ) throws -> Bool {
    observer.begin("replaying the log", total: entryCount(from: store.position.index, to: point))
    var downloads = SegmentDownloads(from: target)
    while case let upcoming = files.segments(after: store.position.index), let name = upcoming.first
    {
      let before = store.position.index
      let hasStopped = try unlessUnusable(.segment(name)) {
        let segment = try downloads.first(of: upcoming, upTo: point)
        return try store.replay.replay(segment, to: point, didApply: didApply)
      }
      guard let hasStopped else { continue }
      didReplay(name)
      observer.advance(Int(store.position.index - before))
      if hasStopped { return true }
    }
    return false
  }

  /// Calls `body` with a local bbolt file whose SHA-256 is correct, and a function for the progress
  /// of one pass over it. Returns nil if the snapshot is unusable.
  func withUnpacked<Result>(
    _ name: SnapshotName, _ body: (String, @escaping ReadProgress) throws -> Result
  ) throws -> Result? {
    let path = Path.join(directory, "unpacked.db")
    defer { try? FileSystem.remove(path) }
    return try unlessUnusable(.snapshot(name)) {
      let byteCount = try unpack(name, to: path)
      observer.begin("loading the snapshot", total: 2 * byteCount)
      do {
        guard try SnapshotFile.verifyHash(path, progress: observer.advance) else {
          throw ArchiveError.damaged(path: name.path, reason: "it has no SHA-256 at its end")
        }
        return try body(path, observer.advance)
      } catch BackendError.snapshotHashMismatch {
        throw ArchiveError.damaged(path: name.path, reason: "its SHA-256 is wrong")
      } catch BackendError.badSnapshot(_, let problem) where !problem.isOfTheDisk {
        throw ArchiveError.damaged(path: name.path, reason: "its content is malformed (\(problem))")
      }
    }
  }

  /// Runs `body`. If it fails because of the file, the file is discarded and the result is nil.
  func unlessUnusable<Result>(_ name: ArchiveName, _ body: () throws -> Result) throws -> Result? {
    do {
      return try body()
    } catch let error where error.concernsOneFile {
      if try files.discard(name, after: error, in: target) { observer.warn("\(error)") }
      return nil
    }
  }

  /// Returns the size of the content.
  private func unpack(_ name: SnapshotName, to path: String) throws -> Int {
    observer.begin("reading the snapshot", total: Int(files.listing.snapshots[name] ?? 0))
    let (reader, decoder) = (try target.open(name.path), ArchiveDecoder(path: name.path))
    // An earlier store may share its values with a file of this name.
    try FileSystem.remove(path)
    let file = try onDisk(File(path, O_WRONLY | O_CREAT | O_EXCL))
    var offset = 0
    while let piece = try reader.read() {
      try decoder.decode(piece) { content in
        try onDisk(file.write(content, at: offset))
        offset += content.count
      }
      observer.advance(piece.count)
    }
    try decoder.finish()
    return offset
  }

  /// An upper bound, for the progress bar.
  private func entryCount(from index: LogIndex, to point: RestorePoint) -> Int {
    guard let range = files.range(containing: index) else { return 0 }
    let last = range.segments.first { point.precedes($0.last) }?.last ?? range.last
    return Int(max(last.index, index) - index)
  }
}

extension SnapshotName {
  /// Checks that the content is the state that the name announces.
  func check(index: LogIndex, revision: Int64) throws(ArchiveError) {
    guard index == position.index, revision == position.revision else {
      throw .damaged(
        path: path,
        reason:
          "it holds revision \(revision) at Raft entry \(index), which is not what its name says")
    }
  }
}

extension Error {
  /// Whether the error says that one file of the archive is unusable. It then names the file.
  var concernsOneFile: Bool {
    // A flipped bit in the header of an encrypted file looks like another key.
    let kinds: [TargetError.Kind?] = [.missing, .damaged, .wrongKey]
    return self is ArchiveError || kinds.contains((self as? TargetError)?.kind)
  }
}

extension BoltProblem {
  fileprivate var isOfTheDisk: Bool { if case .io = self { true } else { false } }
}

/// Receives the progress of a replay, on the thread that runs it.
public protocol ReplayObserver {
  /// Ends the previous stage and begins one with `total` units of work.
  func begin(_ stage: String, total: Int)
  func advance(_ amount: Int)
  /// Reports a problem that the replay works around.
  func warn(_ problem: String)
}
